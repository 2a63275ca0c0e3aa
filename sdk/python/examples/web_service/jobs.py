"""The service's background work. Any number of these processes can run."""

import asyncio

from trivet import AsyncClient, AsyncJob

trivet = AsyncClient()


# need: periodic
async def tick(job: AsyncJob) -> None:
    await job.done(lambda tx: tx.add(f"ticks/{job.value}"))


periodic = [trivet.every("tick", 2), trivet.work("tick", tick)]


# need: jobs
async def mail(job: AsyncJob) -> None:
    await job.done(lambda tx: tx.add(f"orders/{job.value}", field="/mails"))


async def main() -> None:
    await asyncio.gather(trivet.work("mail", mail, concurrency=4), *periodic)


asyncio.run(main())
