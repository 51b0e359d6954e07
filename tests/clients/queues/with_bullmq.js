// BullMQ, in the roles that drive.py describes.
const assert = require('node:assert');
const { appendFileSync } = require('node:fs');
const { createInterface } = require('node:readline');
const { FlowProducer, Queue, QueueEvents, Worker } = require('bullmq');

const options = { connection: { host: '127.0.0.1', port: Number(process.env.PORT) }, prefix: process.env.TAG || 'bull' };
const PATIENCE = 90_000;
const logged = (emitter) => emitter.on('error', (error) => console.error(String(error)));

const tasks = {
  plain: (job) => appendFileSync(process.env.DONE, `${job.data}\n`),
  async square(job) {
    await job.updateProgress(50);
    await job.log('half way');
    return job.data * job.data;
  },
  flaky(job) {
    if (job.attemptsMade < 2) throw new Error('not yet');
    return job.attemptsMade;
  },
  sum: async (job) => Object.values(await job.getChildrenValues()).reduce((a, b) => a + b),
};

async function checkFlow(result) {
  const squares = (numbers) => numbers.map((data) => ({ name: 'square', queueName: 'parts', data }));
  const inner = { name: 'sum', queueName: 'parts', children: squares([1, 2, 3]) };
  const flow = await new FlowProducer(options).add({ name: 'sum', queueName: 'jobs', children: [inner, ...squares([4, 5])] });
  assert.equal(await result(flow.job), 55);
}

async function checkPause(queue, result) {
  await queue.pause();
  const jobs = await queue.addBulk([3, 1, 2].map((priority) => ({ name: 'square', data: priority, opts: { priority } })));
  assert.deepEqual((await queue.getPrioritized()).map((job) => job.data).sort(), [1, 2, 3]);
  await queue.resume();
  assert.deepEqual(await Promise.all(jobs.map(result)), [9, 1, 4]);
}

const roles = {
  async check() {
    const queue = new Queue('jobs', options);
    const events = new QueueEvents('jobs', { ...options, lastEventId: '0' });
    const seen = [];
    for (const name of ['waiting', 'delayed', 'active', 'progress', 'completed']) events.on(name, ({ jobId }) => seen.push([jobId, name]));
    const result = (job) => job.waitUntilFinished(events, PATIENCE);

    const delayed = await queue.add('square', 7, { delay: 1000 });
    assert.equal(await result(delayed), 49);
    assert.ok((await queue.getJob(delayed.id)).processedOn >= delayed.timestamp + 1000);
    assert.deepEqual(await queue.getJobLogs(delayed.id), { logs: ['half way'], count: 1 });
    assert.equal(await result(await queue.add('flaky', 0, { attempts: 3, backoff: 100 })), 2);
    await assert.rejects(result(await queue.add('flaky', 0, { attempts: 2 })), /not yet/);
    await checkFlow(result);
    await checkPause(queue, result);
    const ofDelayed = seen.filter(([id]) => id === delayed.id).map(([, name]) => name);
    assert.deepEqual(ofDelayed, ['delayed', 'waiting', 'active', 'progress', 'completed']);
    assert.deepEqual(await queue.getJobCounts('completed', 'failed', 'active'), { completed: 6, failed: 1, active: 0 });
    assert.equal((await queue.clean(0, 100, 'failed')).length, 1);

    const unserved = new Queue('unserved', options);
    await unserved.addBulk([1, 2, 3].map((data) => ({ name: 'square', data })));
    assert.equal(await unserved.count(), 3);
    await unserved.obliterate();
    assert.equal(await unserved.count(), 0);
    process.exit(0);
  },

  async work() {
    // By default, it takes a minute until the job of a worker that has lost its node runs again.
    const settings = { ...options, concurrency: 4, lockDuration: 10_000, stalledInterval: 5000, maxStalledCount: 10 };
    for (const name of ['jobs', 'parts']) logged(new Worker(name, async (job) => tasks[job.name](job), settings));
  },

  async send() {
    const queue = logged(new Queue('jobs', options));
    for await (const line of createInterface(process.stdin)) {
      console.log(await queue.add('plain', Number(line), { removeOnComplete: 100 }).then(() => 'ok', (error) => JSON.stringify(String(error))));
    }
  },
};

roles[process.argv[2]]();
