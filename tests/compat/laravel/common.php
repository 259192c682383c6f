<?php
// Laravel's components, from Debian, in $DATABASE (default 13). The connections are `default` and `other`.
require 'Illuminate/autoload.php';

$app = new Illuminate\Foundation\Application(__DIR__);
$server = fn ($port) => ['host' => '127.0.0.1', 'port' => (int) getenv($port), 'database' => (int) (getenv()['DATABASE'] ?? 13)];
$redis = new Illuminate\Redis\RedisManager($app, 'phpredis', ['default' => $server('PORT'), 'other' => $server('OTHER_PORT')]);
$round = (int) getenv('ROUND');

function expect($wanted, $got)
{
    if ($wanted !== $got) {
        throw new Exception('wanted ' . json_encode($wanted) . ', got ' . json_encode($got));
    }
}
