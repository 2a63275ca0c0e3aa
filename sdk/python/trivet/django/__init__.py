"""Django's cache and session backends. The optional setting `TRIVET` is a dict with the arguments of their `Client`."""
