import service
from flask import Flask, Response, jsonify

app = Flask(__name__)


@app.post("/<path:route>")
def view(route: str) -> Response:
    return jsonify(service.serve(route))
