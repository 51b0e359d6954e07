// Libraries that people use with Redis, each doing its job: libraries.js NAME PORT...
// Clients use the ports in turn, so that the nodes of a cluster must agree.
const assert = require('node:assert');
const { once } = require('node:events');
const Redis = require('ioredis');

const ports = process.argv.slice(3).map(Number);
const CLIENTS = 6;
const together = (work) => Promise.all(Array.from({ length: CLIENTS }, (_, n) => work(ports[n % ports.length])));

const libraries = {
  async 'rate-limiter-flexible'() {
    const { RateLimiterRedis } = require('rate-limiter-flexible');
    let passed = 0;
    await together(async (port) => {
      const limiter = new RateLimiterRedis({ storeClient: new Redis(port), points: 25, duration: 600 });
      for (let n = 0; n < 10; n++) {
        await limiter.consume('ada').then(() => passed++, (refusal) => assert.ok(!(refusal instanceof Error), refusal));
      }
      assert.ok((await limiter.get('ada')).consumedPoints >= 10);
    });
    assert.equal(passed, 25);
  },

  async redlock() {
    // Version 5 has a default export.
    const Redlock = require('redlock').default ?? require('redlock');
    await together(async (port) => {
      const client = new Redis(port);
      const redlock = new Redlock([client], { retryCount: 5000, retryDelay: 5, retryJitter: 5 });
      for (let n = 0; n < 10; n++) {
        const lock = await redlock.acquire(['{bank}ada', '{bank}bob'], 30000);
        await client.set('transfers', Number(await client.get('transfers')) + 1);
        await redlock.release(await lock.extend(30000));
      }
    });
    assert.equal(await new Redis(ports[0]).get('transfers'), 10 * CLIENTS);
  },

  async 'connect-redis'() {
    // It exports its name only to `import`, which does not search NODE_PATH.
    const { RedisStore } = require(`${process.env.NODE_PATH}/connect-redis`);
    const sites = await together(async (port) => {
      const client = await require('redis').createClient({ url: `redis://127.0.0.1:${port}` }).connect();
      const options = { store: new RedisStore({ client }), secret: 'test', resave: false, saveUninitialized: false };
      const app = require('express')().use(require('express-session')(options));
      app.get('/', (request, response) => response.json((request.session.views = (request.session.views ?? 0) + 1)));
      app.get('/logout', (request, response) => request.session.destroy(() => response.json(0)));
      const server = app.listen(0, '127.0.0.1');
      await once(server, 'listening');
      return `http://127.0.0.1:${server.address().port}`;
    });
    let cookie = '';
    const visit = async (url) => {
      const response = await fetch(url, { headers: { cookie } });
      cookie ||= response.headers.get('set-cookie').split(';')[0];
      return response.json();
    };
    for (const [n, site] of sites.entries()) assert.equal(await visit(site), n + 1);
    await visit(`${sites[0]}/logout`);
    assert.equal(await visit(sites[1]), 1);
  },
};

libraries[process.argv[2]]().then(() => process.exit(0));
