"""Flask-SocketIO with Celery: `celery_app.py URL PORT`, or `celery_app.py URL worker`."""

import logging
import sys

from celery import Celery
from flask import Flask
from flask_socketio import SocketIO

url, role = sys.argv[1:]
celery = Celery("shop", broker=url, backend=url)
flask = Flask("shop")
events = SocketIO(None if role == "worker" else flask, message_queue=url, async_mode="threading")


@celery.task(name="report")
def report(number: int) -> None:
    events.emit("done", number)


@flask.get("/<int:number>")
def order(number: int) -> str:
    report.delay(number)
    return "ordered"


if role == "worker":
    celery.worker_main(["worker", "--pool=solo", "--loglevel=error"])
else:
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    events.run(flask, host="127.0.0.1", port=int(role), allow_unsafe_werkzeug=True)
