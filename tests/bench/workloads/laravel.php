<?php
// Usage: php laravel.php PORT JOBS. Four processes push the jobs, then four workers run them.
// Prints the seconds that each phase took.
require 'Illuminate/autoload.php';

const CONCURRENCY = 4;

class Nothing
{
    public function fire($job) { $job->delete(); }
}

function connect()
{
    $app = new Illuminate\Foundation\Application(__DIR__);
    $server = ['host' => '127.0.0.1', 'port' => (int) $_SERVER['argv'][1]];
    $queue = new Illuminate\Queue\RedisQueue(new Illuminate\Redis\RedisManager($app, 'phpredis', ['default' => $server]));
    $queue->setContainer($app);
    return $queue;
}

function measure($size_after, $work)
{
    $start = hrtime(true);
    for ($process = 0; $process < CONCURRENCY; $process++) {
        if (pcntl_fork() === 0) {
            $work(connect(), $process);
            exit(0);
        }
    }
    while (pcntl_wait($status) > 0) {
        $status === 0 or throw new Exception('a process has failed');
    }
    echo (hrtime(true) - $start) / 1e9, ' ';
    connect()->size() === $size_after or throw new Exception("the queue does not have $size_after jobs");
}

$jobs = (int) $argv[2];
connect()->size(); // Loads the classes.
measure($jobs, function ($queue, $process) use ($jobs) {
    for ($n = $process; $n < $jobs; $n += CONCURRENCY) {
        $queue->push('Nothing', str_repeat('v', 100));
    }
});
measure(0, function ($queue) {
    while ($job = $queue->pop()) {
        $job->fire();
    }
});
