# Services that were written for the images of Redis, with only `image` changed. Each one's password is "hush".
name: redis

services:
  arguments:
    image: carillon
    command: redis-server --appendonly yes --requirepass hush --maxmemory 256mb --maxmemory-policy allkeys-lru
    volumes: ["arguments:/data"]
    healthcheck:
      test: [CMD, redis-cli, ping]
  flags:
    image: carillon
    command: --save 60 1 --loglevel warning --requirepass hush
    healthcheck:
      test: [CMD, valkey-cli, -a, hush, --raw, incr, ping]
  shell:
    image: carillon
    command: [sh, -c, 'exec redis-server --requirepass "$$(cat /password)"']
    volumes: ["./password:/password:ro"]
    healthcheck:
      test: redis-cli -a "$$(cat /password)" ping | grep -q PONG || exit 1
  file:
    image: carillon
    command: [valkey-server, /etc/redis.conf]
    user: "999:999"
    volumes: ["./redis.conf:/etc/redis.conf:ro", "./of-redis:/data"]
    healthcheck:
      test: cd /tmp && echo ping | VALKEYCLI_AUTH=hush valkey-cli -t 2 -3 > reply && grep -q PONG reply
  variables:
    image: carillon
    environment: [REDIS_PASSWORD=hush]
    read_only: true
    volumes: ["variables:/bitnami/redis/data"]

volumes:
  arguments:
  variables:
