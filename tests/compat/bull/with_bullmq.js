// Jobs of BullMQ, in database 7. With the argument `work` their worker, else their caller.
'use strict';
const assert = require('node:assert/strict');
const { setTimeout: sleep } = require('node:timers/promises');
const { FlowProducer, Queue, QueueEvents, Worker } = require('bullmq');
const Redis = require('ioredis');

const connection = { host: '127.0.0.1', port: Number(process.env.PORT), db: 7 };
const redis = new Redis(connection);
const range = (count) => [...Array(count).keys()];
const ascending = (numbers) => numbers.map(Number).sort((a, b) => a - b);
const LIMIT = { max: 2, duration: 150 };

const work = {
  async square(job) {
    await redis.rpush('runs', job.data.n);
    return job.data.n ** 2;
  },
  async sum(job) {
    return Object.values(await job.getChildrenValues()).reduce((a, b) => a + b, 0);
  },
  async lucky(job) {
    await job.updateProgress(job.attemptsMade);
    if (job.attemptsMade < 2) throw new Error('not yet');
    return job.attemptsMade;
  },
  async echo(job) {
    return job.data;
  },
};

// Of 200 jobs, each runs once, and is told once.
async function many(queue, events) {
  const end = 200 * Number(process.env.ROUND);
  const told = [];
  const listen = ({ jobId, returnvalue }) => told.push([jobId, returnvalue]);
  events.on('completed', listen);
  const jobs = await queue.addBulk(range(200).map((n) => ({ name: 'square', data: { n: end - 200 + n } })));
  while (told.length < jobs.length) await sleep(20);
  events.off('completed', listen);
  assert.deepEqual(told.sort(), jobs.map((job) => [job.id, job.data.n ** 2]).sort());
  assert.deepEqual(ascending(await redis.lrange('runs', 0, -1)), range(end));
}

async function flows(events) {
  const leaves = (numbers) => numbers.map((data) => ({ name: 'echo', queueName: 'jobs', data }));
  const sum = (children) => ({ name: 'sum', queueName: 'jobs', children });
  const tree = await new FlowProducer({ connection }).add(sum([sum(leaves([1, 2, 3])), sum(leaves([10, 20])), ...leaves([100])]));
  assert.equal(await tree.job.waitUntilFinished(events), 136);
}

async function delaysAndRetries(queue, events) {
  const data = { text: 'é "/\n'.repeat(10000), numbers: [0.1, -1, 2 ** 53 - 1], nothing: null };
  const delayed = await queue.add('echo', data, { delay: 200 });
  const lucky = await queue.add('lucky', {}, { attempts: 3, backoff: { type: 'exponential', delay: 20 } });
  const unlucky = await queue.add('lucky', {}, { attempts: 2 });
  await assert.rejects(unlucky.waitUntilFinished(events), /not yet/);
  assert.equal(await lucky.waitUntilFinished(events), 2);
  assert.deepEqual(await delayed.waitUntilFinished(events), data);
  const ran = await queue.getJob(delayed.id);
  assert.ok(ran.processedOn >= ran.timestamp + 200, 'it is not started early');
  const failed = await queue.getJobs('failed');
  assert.deepEqual(failed.map((job) => [job.id, job.attemptsMade, job.progress]), [[unlucky.id, 2, 1]]);
  assert.deepEqual(await queue.clean(0, 0, 'failed'), [unlucky.id]);
}

async function schedules(queue) {
  const before = await queue.getCompletedCount();
  await queue.upsertJobScheduler('tick', { every: 100, limit: 3 }, { name: 'echo' });
  while ((await queue.getCompletedCount()) < before + 3) await sleep(20);
  await queue.removeJobScheduler('tick');
  assert.equal(await queue.getCompletedCount(), before + 3);
}

// Six jobs take three periods of the limit, in the order of their priorities.
async function limitAndPriorities() {
  const queue = new Queue('limited', { connection });
  await queue.pause();
  for (const priority of [4, 1, 6, 2, 5, 3, 3]) await queue.add('echo', priority, { priority, deduplication: { id: `p${priority}` } });
  const begin = Date.now();
  await queue.resume();
  while ((await queue.getCompletedCount()) < 6) await sleep(20);
  assert.ok(Date.now() - begin >= 2 * LIMIT.duration, 'the limit holds');
  assert.deepEqual(await redis.lrange('order', 0, -1), ['1', '2', '3', '4', '5', '6']);
  await redis.del('order');
  assert.equal((await queue.clean(0, 0, 'completed')).length, 6);
}

async function main() {
  const queue = new Queue('jobs', { connection });
  // It reads from the newest event on, also if its first read comes late.
  const [newest] = await redis.xrevrange('bull:jobs:events', '+', '-', 'COUNT', 1);
  const events = new QueueEvents('jobs', { connection, lastEventId: newest?.[0] ?? '0-0' });
  await many(queue, events);
  // Two consecutive connections reach different nodes, and only one of those has the worker.
  for (const view of range(2).map(() => new Queue('jobs', { connection }))) assert.equal((await view.getWorkers()).length, 1);
  await flows(events);
  await delaysAndRetries(queue, events);
  await schedules(queue);
  await limitAndPriorities();
  assert.equal(await queue.getJobCountByTypes('waiting', 'active', 'delayed', 'failed', 'waiting-children'), 0);
  console.log('ok');
  process.exit(0);
}

if (process.argv[2] === 'work') {
  new Worker('jobs', (job) => work[job.name](job), { connection, concurrency: 8 });
  new Worker('limited', (job) => redis.rpush('order', job.data), { connection, limiter: LIMIT });
} else {
  main();
}
