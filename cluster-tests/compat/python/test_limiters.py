"""Rate limiters and locks that store strings. Each runs its own Lua scripts."""

import datetime

import limits
import pytest
import redis
import throttled

# Some windows begin at multiples of their length. This one does not end during a test.
CENTURY = datetime.timedelta(days=36_500)


@pytest.mark.row("limits", mode="fixed window, sliding window counter")
@pytest.mark.parametrize("strategy", ["fixed-window", "sliding-window-counter"])
def test_limits_shares_a_limit_and_resets_it(broker, strategy):
    storages = [limits.storage.storage_from_string(broker.url) for _ in range(2)]
    here, there = map(limits.strategies.STRATEGIES[strategy], storages)
    limit = limits.parse("4/hour")
    assert [limiter.hit(limit, strategy) for limiter in [here, there] * 3] == [True] * 4 + [False] * 2
    assert there.get_window_stats(limit, strategy).remaining == 0
    assert storages[0].reset() == 1
    assert there.get_window_stats(limit, strategy).remaining == 4


@pytest.mark.row("throttled-py", mode="fixed window, sliding window, GCRA")
@pytest.mark.parametrize("algorithm", ["fixed_window", "sliding_window", "gcra"])
def test_throttled_shares_a_limit(broker, algorithm):
    quota = throttled.per_duration(CENTURY, limit=4, burst=4)
    stores = [throttled.RedisStore(server=broker.url) for _ in range(2)]
    here, there = [throttled.Throttled(using=algorithm, quota=quota, store=store) for store in stores]
    results = [limiter.limit("ada") for limiter in [here, there] * 3]
    assert [result.limited for result in results] == [False] * 4 + [True] * 2
    assert 0 < results[-1].state.retry_after <= CENTURY.total_seconds()
    assert here.peek("ada").remaining == 0


@pytest.mark.row("redis", mode="Lock")
def test_a_lock_of_redis_py_has_one_holder(broker):
    with redis.Redis.from_url(broker.url) as client:
        with client.lock("report", timeout=100) as held:
            assert not client.lock("report").acquire(blocking=False)
            held.extend(1000)
            assert client.ttl("report") > 1000
        assert not client.exists("report")
