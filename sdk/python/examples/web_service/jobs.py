"""The service's background work. Any number of these processes can run."""

import asyncio

from trivet import AsyncClient, AsyncJob

trivet = AsyncClient()


# need: periodic
async def tick(job: AsyncJob) -> None:
    await job.done([{"op": "add", "key": f"ticks/{job.value}", "delta": 1}])


periodic = [trivet.every("tick", 2), trivet.work("tick", tick)]


# need: jobs
async def mail(job: AsyncJob) -> None:
    await job.done([{"op": "patch", "key": f"orders/{job.value}", "add": [{"field": "/mails", "delta": 1}]}])


async def main() -> None:
    await asyncio.gather(trivet.work("mail", mail, concurrency=4), *periodic)


asyncio.run(main())
