# Ways in which projects run the image of Redis. test_containers.py replaces `image: redis` and nothing else.
x-often: &often { interval: 1s, timeout: 5s, retries: 60 }

services:
  plain:
    image: redis
    ports: ["127.0.0.1::6379"]
    volumes: ["plain:/data"]
    healthcheck: &ping
      <<: *often
      test: [CMD, redis-cli, ping]

  bind-mount:
    image: redis
    command: redis-server --appendonly yes
    volumes: ["./created-by-the-engine:/data"]
    healthcheck:
      <<: *often
      test: [CMD-SHELL, "redis-cli ping | grep PONG"]

  flags:
    image: redis
    command: --save 60 1 --loglevel warning --maxmemory 100mb --maxmemory-policy allkeys-lru
    read_only: true
    cap_drop: [ALL]
    volumes: ["flags:/data"]
    healthcheck:
      <<: *often
      test: [CMD, redis-cli, --raw, incr, ping]

  file:
    image: redis
    command: /usr/local/etc/redis/redis.conf
    environment: { REDISCLI_AUTH: in-the-file }
    volumes: ["./redis.conf:/usr/local/etc/redis/redis.conf:ro", "file:/data"]
    healthcheck: *ping

  shell:
    image: redis
    command: [sh, -c, 'redis-server --requirepass "$$PASSWORD"']
    environment: { PASSWORD: from-the-shell }
    volumes: ["shell:/data"]
    healthcheck:
      <<: *often
      test: '[ "$$(redis-cli --no-auth-warning -a "$$PASSWORD" ping)" = PONG ]'

  non-root:
    image: redis
    user: "1234:1234"
    volumes: ["non-root:/data"]
    healthcheck: *ping

volumes: { plain: {}, flags: {}, file: {}, shell: {}, non-root: {} }
