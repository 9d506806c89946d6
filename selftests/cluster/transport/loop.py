"""One background event loop for all servers of the tests."""

import asyncio
import threading


class BackgroundLoop:
    """Runs coroutines in a dedicated thread."""

    def __init__(self):
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    def run(self, work):
        """Run the coroutine to completion and return its result."""
        return asyncio.run_coroutine_threadsafe(work, self.loop).result(30)

    def call(self, function, *args):
        """Call in the loop's thread, and wait until it has been called."""

        async def wrapped():
            function(*args)

        self.run(wrapped())


BACKGROUND = BackgroundLoop()
