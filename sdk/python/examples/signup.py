"""A web service with a worker. Run any number of each:

flask --app signup run
python signup.py
"""

import signal
import threading

from flask import Flask, request

from trivet import Client, Job, TrivetError, Tx

app = Flask(__name__)
trivet = Client()


@app.put("/users/<name>")
def sign_up(name: str):
    """Stores the user and enqueues a welcome mail, both or neither. A caller may repeat the request."""
    key = f"users/{name}"

    def create(tx: Tx) -> None:
        tx.insert(key, {"email": request.form["email"], "mails": 0})
        tx.enqueue("welcome", {"user": key, "to": request.form["email"]})

    try:
        trivet.transaction(create)
    except TrivetError as error:
        if error.code != "key_exists":
            raise
        return {}, 200
    return {}, 201


@app.get("/users/<name>")
def show(name: str):
    user = trivet.get(f"users/{name}")
    return (user.value, 200) if user else ({"error": "no such user"}, 404)


@app.errorhandler(TrivetError)
def failed(error: TrivetError):
    app.logger.warning("%s", error)
    return {"error": error.code}, 400 if error.code in ("bad_key", "too_large") else 503


def welcome(job: Job) -> None:
    """A crash can repeat the mail, but the user is updated exactly once."""
    print(f"mail to {job.value['to']!r}")
    job.done(lambda tx: tx.add(job.value["user"], field="/mails"))


if __name__ == "__main__":
    stop = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    trivet.work("welcome", welcome, stop=stop, concurrency=8)
