"""A loop of aiokafka that commits within or after a batch, and whose handler is a request to the story (stories/test_live_claims.py).

Arguments: KIND BOOTSTRAP GROUP CLIENT_ID HANDLER_URL BATCH RECORDS_PER_COMMIT.
"""

import asyncio
import sys
import urllib.request

from aiokafka import AIOKafkaConsumer
from aiokafka.errors import KafkaError


async def main(bootstrap: str, group: str, client_id: str, handler: str, batch: str, interval: str) -> None:
    settings = {"auto_offset_reset": "earliest", "enable_auto_commit": False, "heartbeat_interval_ms": 500}
    async with AIOKafkaConsumer(group, bootstrap_servers=bootstrap, group_id=group, client_id=client_id, **settings) as consumer:
        while True:
            for partition, records in (await consumer.getmany(timeout_ms=100, max_records=int(batch))).items():
                for count, record in enumerate(records, start=1):
                    answer = await asyncio.to_thread(urllib.request.urlopen, f"{handler}/{client_id}/{int(record.value)}")
                    answer.close()
                    if count % int(interval) and count < len(records):
                        continue
                    try:
                        await consumer.commit({partition: record.offset + 1})
                    except KafkaError as error:
                        print(repr(error), file=sys.stderr)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[2:]))
