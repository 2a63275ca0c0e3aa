"""HTTP/1.1 responses. httptools parses them, or h11 where that extension is not installed."""

import importlib.util


class Response:
    """A response that grows as it is fed. Header names are in lower case."""

    status = 0  # until the headers are complete
    complete = False
    reusable = False  # whether the connection can carry another request

    def __init__(self, method: str) -> None:
        self.method = method
        self.headers: dict[bytes, bytes] = {}
        self.chunks: list[bytes] = []

    def feed(self, data: bytes) -> None:
        """Parses received bytes, or the end of the connection if there are none. Raises ConnectionError for a malformed response."""
        raise NotImplementedError

    @property
    def content(self) -> bytes:
        return b"".join(self.chunks)


class HttptoolsResponse(Response):
    """Its callbacks are built-in methods where possible, because a dozen headers would cost as many Python calls."""

    # The parser looks up every callback, and a missing one costs an exception.
    on_message_begin = on_status = on_chunk_header = on_chunk_complete = None

    def __init__(self, method: str) -> None:
        super().__init__(method)
        self.on_header, self.on_body = self.headers.__setitem__, self.chunks.append
        self._parser = httptools.HttpResponseParser(self)

    def on_headers_complete(self) -> None:
        if (status := self._parser.get_status_code()) >= 200:
            self.headers = dict(zip(map(bytes.lower, self.headers), self.headers.values()))  # noqa: B905
            self.status, self.reusable, self.complete = status, self._parser.should_keep_alive(), self.method == "HEAD"

    def on_message_complete(self) -> None:
        self.complete = self.status > 0

    def feed(self, data: bytes) -> None:
        if not data:
            if not self.status or b"content-length" in self.headers or b"transfer-encoding" in self.headers:
                raise ConnectionError("the connection was closed before the end of the response")
            self.complete, self.reusable = True, False
        try:
            self._parser.feed_data(data)
        except (httptools.HttpParserError, httptools.HttpParserUpgrade) as error:
            raise ConnectionError(f"malformed response: {error}") from None
        if self.complete:
            del self._parser  # it refers to this object, which would wait for the garbage collector


class H11Response(Response):
    def __init__(self, method: str) -> None:
        import h11

        super().__init__(method)
        self._parser = h11.Connection(h11.CLIENT)
        self._parser.send(h11.Request(method=method, target="/", headers=[("host", "")]))  # the method decides how the response is framed

    def feed(self, data: bytes) -> None:
        import h11

        self._parser.receive_data(data)
        try:
            while not self.complete and (event := self._parser.next_event()) is not h11.NEED_DATA:
                if isinstance(event, h11.Response):
                    self.status, self.headers = event.status_code, dict(event.headers)
                elif isinstance(event, h11.Data):
                    self.chunks.append(bytes(event.data))
                elif isinstance(event, h11.EndOfMessage):
                    self.complete, self.reusable = True, bool(data) and self._parser.their_state is h11.DONE
                elif not isinstance(event, h11.InformationalResponse):
                    raise ConnectionError("the connection was closed before the end of the response")
        except h11.ProtocolError as error:
            raise ConnectionError(f"malformed response: {error}") from None


new_response: type[Response] = H11Response
if importlib.util.find_spec("httptools"):
    import httptools

    new_response = HttptoolsResponse
