<?php
// The steps of test_bad_day.py for Laravel's queue. The worker is the one that `artisan queue:work` runs.
require __DIR__ . '/common.php';

use Illuminate\Queue\{Connectors\RedisConnector, QueueManager, Worker, WorkerOptions};

class Note
{
    public function fire($job, $data)
    {
        global $redis;
        file_put_contents(getenv('RUNS'), "{$data['n']}\n", FILE_APPEND);
        while (file_exists(getenv('RUNS') . ".{$data['n']}")) {
            usleep(20000);
            clearstatcache();
        }
        if (isset($data['text'])) {
            $redis->set('result', strtoupper($data['text']));
        }
        $job->delete();
    }
}

class Reporter implements Illuminate\Contracts\Debug\ExceptionHandler
{
    public function report(Throwable $error) { fwrite(STDERR, "$error\n"); }
    public function shouldReport(Throwable $error) { return true; }
    public function render($request, Throwable $error) { throw $error; }
    public function renderForConsole($output, Throwable $error) { throw $error; }
}

$app['config'] = new Illuminate\Config\Repository(['queue' => ['connections' => [
    'redis' => ['driver' => 'redis', 'connection' => 'default', 'queue' => 'jobs', 'retry_after' => 90, 'block_for' => 2],
]]]);
$manager = new QueueManager($app);
$manager->addConnector('redis', fn () => new RedisConnector($redis));
$queue = $manager->connection('redis');

$steps = [
    'work' => fn () => exit((new Worker($manager, $app['events'], new Reporter(), fn () => false))
        ->daemon('redis', 'jobs', new WorkerOptions(sleep: 0))),
    // The pipeline only saves round trips: each job is still written by Laravel.
    'submit' => function ($first, $count, $delay) use ($queue, $redis) {
        foreach (array_chunk(range($first, $first + $count - 1), 1000) as $numbers) {
            $redis->client()->pipeline();
            foreach ($numbers as $n) {
                $delay ? $queue->later($delay, 'Note', ['n' => $n]) : $queue->push('Note', ['n' => $n]);
            }
            expect(count($numbers), count($redis->client()->exec()));
        }
    },
    'queued' => function () use ($redis) {
        $jobs = [...$redis->lrange('queues:jobs', 0, -1), ...$redis->zrange('queues:jobs:delayed', 0, -1),
            ...$redis->zrange('queues:jobs:reserved', 0, -1)];
        echo implode("\n", array_map(fn ($job) => json_decode($job)->data->n, $jobs)), "\n";
    },
    'retire' => function () use ($queue, $redis) {
        expect(0, $redis->zcard('queues:jobs:delayed'));
        expect($queue->size(), $queue->clear('jobs'));
        expect(0, $queue->size());
    },
    'large' => function ($size) use ($queue, $redis) {
        $text = bin2hex(random_bytes($size / 2));
        $queue->push('Note', ['n' => 0, 'text' => $text]);
        while (($result = $redis->get('result')) === null) {
            usleep(50000);
        }
        expect(true, $result === strtoupper($text));
    },
];
$steps[$argv[1]](...array_map('intval', array_slice($argv, 2)));
echo "ok\n";
