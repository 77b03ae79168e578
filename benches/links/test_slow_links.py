import asyncio
import unittest

from links.slow_links import Line


class Lines(unittest.TestCase):
    def test_who_comes_later_waits_for_those_before(self):
        async def sent() -> list[str]:
            line, order = Line(1e6), []

            async def send(name: str, count: int) -> None:
                await line.wait_for(count)
                order.append(name)

            began = asyncio.get_running_loop().time()
            await asyncio.gather(send("first", 10_000), send("second", 10_000))
            self.assertGreaterEqual(asyncio.get_running_loop().time() - began, 0.02)
            return order

        self.assertEqual(asyncio.run(sent()), ["first", "second"])
