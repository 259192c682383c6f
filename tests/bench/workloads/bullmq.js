// Usage: node bullmq.js PORT JOBS [QUEUE]. Fifty producers add the jobs, then a worker with concurrency 50 processes
// them. Prints the seconds that each phase took.
'use strict';
const assert = require('node:assert/strict');
const { Queue, Worker } = require('bullmq');

const CONCURRENCY = 50;
const [port, jobs] = process.argv.slice(2).map(Number);
const name = process.argv[4] ?? 'bench';
const connection = { host: '127.0.0.1', port };
const data = { text: 'v'.repeat(100) };

async function run(count) {
  const queue = new Queue(name, { connection });
  const worker = new Worker(name, async () => 1, { connection, concurrency: CONCURRENCY, autorun: false });
  await Promise.all([queue.waitUntilReady(), worker.waitUntilReady()]);
  const earlier = await queue.getCompletedCount();
  let added = 0;
  let completed = 0;
  const start = performance.now();
  await Promise.all(Array.from({ length: CONCURRENCY }, async () => {
    while (added++ < count) await queue.add('job', data);
  }));
  const middle = performance.now();
  await new Promise((resolve, reject) => {
    worker.on('completed', () => ++completed === count && resolve());
    worker.on('failed', (_job, error) => reject(error));
    worker.on('error', reject);
    worker.run().catch(reject);
  });
  const end = performance.now();
  assert.equal(await queue.getCompletedCount(), earlier + count);
  await Promise.all([worker.close(), queue.close()]);
  return [(middle - start) / 1000, (end - middle) / 1000];
}

run(Math.ceil(jobs / 10)).then(() => run(jobs)).then((seconds) => console.log(seconds.join(' ')));
