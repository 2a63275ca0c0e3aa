"""An API token never travels in the clear to an endpoint without a scheme. These tests need test_client.py's member."""

import asyncio
import os
import unittest
import uuid
from pathlib import Path
from unittest import mock
from urllib.parse import urlsplit

from trivet import AsyncClient, TrivetError


class SchemeTest(unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        certs = Path(os.environ["TRIVET_CERTS"])
        self.member, self.token = urlsplit(os.environ["TRIVET_ENDPOINTS"]), (certs / "token").read_text().strip()
        patch = mock.patch.dict(os.environ, {"SSL_CERT_FILE": str(certs / "ca.crt")}, clear=True)
        patch.start()
        self.addCleanup(patch.stop)

    async def listen(self, serve):
        server = await asyncio.start_server(serve, "127.0.0.1", 0)
        self.addCleanup(server.close)
        return f"127.0.0.1:{server.sockets[0].getsockname()[1]}"

    async def test_switches_to_https_before_it_sends_the_token(self):
        async def copy(reader, writer, record):
            try:
                while data := await reader.read(65536):
                    record += data
                    writer.write(data)
            finally:
                writer.close()

        async def relay(reader, writer):
            response, request = await asyncio.open_connection(self.member.hostname, self.member.port)
            copies = copy(reader, request, wire), copy(response, writer, bytearray())
            await asyncio.gather(*copies, return_exceptions=True)

        wire, key, address = bytearray(), str(uuid.uuid4()), await self.listen(relay)
        for endpoints in (address, [address, address]):
            for call in (
                lambda client: client.add(key),
                lambda client: client.request("HEAD", f"/v1/kv/{key}"),
                lambda client: client.put(f"{key}/large", bytes(900_000), idempotency_key=key),
            ):
                async with AsyncClient(endpoints, token=self.token) as client:
                    await asyncio.gather(*(call(client) for _ in range(3)))
        async with AsyncClient(address, token=self.token) as client:
            self.assertEqual((await client.get(key)).value, 6)
        self.assertEqual((b"HTTP/1.1" in wire, self.token.encode() in wire), (True, False))

    async def test_keeps_an_explicit_scheme(self):
        async with AsyncClient(f"http://{self.member.netloc}") as client:
            with self.assertRaisesRegex(TrivetError, "^https_required"):
                await client.get("k")
