"""An application's tests, which know nothing of FlashKV."""

import pytest
import redis
from pytest_redis import factories

secured_proc = factories.redis_proc(port=None, password="a secret", save="900 1 300 10", db_count=2, syslog=True)
secured = factories.redisdb("secured_proc", dbnum=1)


@pytest.mark.parametrize("attempt", range(2))
def test_each_test_starts_empty(redisdb, attempt):
    assert redisdb.rpush("attempts", attempt) == 1


def test_two_servers(redisdb, secured, secured_proc):
    assert secured.set("a", 1)
    assert secured.save()
    assert redisdb.get("a") is None
    with pytest.raises(redis.AuthenticationError):
        redis.Redis(secured_proc.host, secured_proc.port, retry=None).get("a")


def test_restart(redis_proc):
    client = redis.Redis(redis_proc.host, redis_proc.port)
    client.set("a", 1)
    assert client.info()["process_id"] == redis_proc.process.pid
    redis_proc.stop().start()
    assert client.getdel("a") == b"1"
