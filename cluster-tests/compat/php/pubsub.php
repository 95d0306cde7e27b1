<?php
// phpredis with its default options: `pubsub.php publish PORT` publishes each line of its input, `pubsub.php subscribe PORT` prints
// each message. An error ends the process.

[, $role, $port] = $argv;
$redis = new Redis();
$redis->connect('127.0.0.1', (int) $port);

if ($role === 'subscribe') {
    $redis->subscribe(['php'], function ($redis, $channel, $message) {
        echo $message;
    });
    exit(1);
}
while (($line = fgets(STDIN)) !== false) {
    if ($redis->publish('php', $line) === false) {
        throw new RuntimeException('PUBLISH failed: ' . $redis->getLastError());
    }
    echo "done\n";
}
