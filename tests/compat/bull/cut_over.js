// A BullMQ queue that moves to another server. `before` completes some jobs, and `after` the others.
'use strict';
const assert = require('node:assert/strict');
const { setTimeout: sleep } = require('node:timers/promises');
const { Queue, Worker } = require('bullmq');
const Redis = require('ioredis');

const JOBS = 600;
const connection = { host: '127.0.0.1', port: Number(process.env.PORT) };
const redis = new Redis(connection);
const queue = new Queue('moving', { connection });
const numbers = [...Array(JOBS).keys()];

async function workUntil(count) {
  const worker = new Worker('moving', (job) => redis.rpush('runs', job.data.n), { connection, concurrency: 8 });
  while ((await queue.getCompletedCount()) < count) await sleep(20);
  await worker.close();
}

async function add(some) {
  for (const n of some) await queue.add('job', { n }, [{}, {}, { priority: 1 + (n % 7) }, { delay: 300 }][n % 4]);
}

async function before() {
  await Promise.all([add(numbers.slice(0, JOBS / 2)), workUntil(JOBS / 3)]);
  await add(numbers.slice(JOBS / 2));
}

async function after() {
  await workUntil(JOBS);
  assert.deepEqual((await redis.lrange('runs', 0, -1)).map(Number).sort((a, b) => a - b), numbers);
}

({ before, after })[process.argv[2]]().then(() => process.exit(0));
