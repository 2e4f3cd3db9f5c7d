"""The requests of a drill end with the process that records it."""

import asyncio
from types import SimpleNamespace

from meshlab.emulate import traffic
from meshlab.model.spec import reference
from support.clock import WAIT_TIMEOUT_S


def test_requests_stop_when_the_recorder_dies(tmp_path, monkeypatch):
    monkeypatch.setattr(traffic, "_LOCK_POLL_S", 0.001)
    cluster = SimpleNamespace(state=tmp_path, site=SimpleNamespace(machines={}))

    async def record_and_die():
        lock = traffic.lock_drill(tmp_path)
        requests = traffic.DrillTraffic(cluster, traffic.list_callers(reference()))
        await requests.start()
        tasks = asyncio.all_tasks() - {asyncio.current_task()}
        finished, _ = await asyncio.wait(tasks, timeout=0.02)
        assert tasks and not finished
        lock.release()
        _, running = await asyncio.wait(tasks, timeout=WAIT_TIMEOUT_S)
        assert not running
        assert (await requests.stop())["status"] == "success"

    asyncio.run(record_and_die())
