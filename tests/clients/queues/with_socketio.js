// Two servers of socket.io, joined by its adapter for Redis: with_socketio.js plain|sharded check
const assert = require('node:assert');
const { once } = require('node:events');
const { createServer } = require('node:http');
const { setTimeout: sleep } = require('node:timers/promises');
const { createAdapter, createShardedAdapter } = require('@socket.io/redis-adapter');
const { createClient } = require('redis');
const { Server } = require('socket.io');
const { io: connect } = require('socket.io-client');

async function site(port) {
  const client = () => createClient({ url: `redis://127.0.0.1:${port}` }).connect();
  const [publisher, subscriber] = [await client(), await client()];
  const adapter = { plain: createAdapter, sharded: createShardedAdapter }[process.argv[2]](publisher, subscriber);
  const http = createServer().listen(0, '127.0.0.1');
  await once(http, 'listening');
  const server = new Server(http, { adapter });
  server.on('connection', (socket) => socket.join(socket.handshake.auth.room));
  server.on('name', (answer) => answer(port));

  async function visit(room) {
    const socket = connect(`http://127.0.0.1:${http.address().port}`, { auth: { room }, forceNew: true, transports: ['websocket'] });
    socket.heard = [];
    socket.on('news', (news) => socket.heard.push(news)).on('question', (answer) => answer(room));
    await once(socket, 'connect');
    // The adapter does not wait for the answers to its subscriptions.
    await subscriber.ping();
    return socket;
  }
  return { server, visit };
}

async function eventually(read, expected) {
  for (let n = 0; n < 600 && JSON.stringify(await read()) !== JSON.stringify(expected); n++) await sleep(100);
  assert.deepEqual(await read(), expected);
}

async function check() {
  const [here, there] = [await site(process.env.PORT), await site(process.env.OTHER_PORT)];
  const visitors = [await here.visit('red'), await there.visit('red'), await there.visit('blue')];
  const heard = () => visitors.map((visitor) => visitor.heard);
  await eventually(() => here.server.of('/').adapter.serverCount(), 2);

  const numbers = Array.from({ length: 100 }, (_, n) => n);
  for (const n of numbers) here.server.emit('news', n);
  await eventually(heard, [numbers, numbers, numbers]);
  for (const visitor of visitors) visitor.heard = [];
  const bytes = Buffer.from([0, 255, 13, 10]);
  here.server.to('blue').emit('news', bytes);
  there.server.to('red').emit('news', 'red');
  await eventually(heard, [['red'], ['red'], [bytes]]);

  // These wait for as many answers as PUBSUB counts servers.
  const ids = async (room) => (await here.server.in(room).fetchSockets()).map((socket) => socket.id).sort();
  assert.deepEqual(await ids('red'), [visitors[0].id, visitors[1].id].sort());
  assert.deepEqual((await here.server.timeout(60_000).emitWithAck('question')).sort(), ['blue', 'red', 'red']);
  assert.deepEqual(await here.server.serverSideEmitWithAck('name'), [process.env.OTHER_PORT]);
  here.server.in('blue').disconnectSockets();
  await eventually(() => visitors.map((visitor) => visitor.connected), [true, true, false]);
  process.exit(0);
}

check();
