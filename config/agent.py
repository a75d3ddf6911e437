#!/usr/bin/env python3
"""An example of a custom Pointsman agent: runs workflow stages on the host where it is started.

    echo a-long-secret > token; python3 agent.py 8054 token state
    pointsman agent test http://127.0.0.1:8054 --token token

Put TLS in front of it (nginx, stunnel) before you expose it to the network.
"""
import hmac, json, os, subprocess, sys, threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

PORT, TOKEN, STATE = int(sys.argv[1]), open(sys.argv[2]).read().strip(), sys.argv[3]
os.makedirs(STATE, exist_ok=True)
turns, alone = {}, threading.Lock()


def act(call):
    """Runs the call. Replace this with your own action. An exception makes the outcome unknown."""
    program = call["op"].get("exec")
    if not program or not all("plain" in text for text in program["env"].values()):
        return {"not_applied": {"reason": "this agent only runs programs, and reads no secrets", "retry": "never"}}
    env = {"PATH": os.defpath} | {name: text["plain"] for name, text in program["env"].items()}
    status = subprocess.run(program["argv"], env=env, timeout=call["timeout_seconds"]).returncode
    if status == 0:
        return {"applied": {"detail": "done"}}
    if status in (75, 78):
        return {"not_applied": {"reason": f"exit status {status}", "retry": "backoff" if status == 75 else "never"}}
    return {"unknown": {"reason": f"exit status {status}"}}  # It may be partly done, so do not retry.


def remember(path, token, outcome):
    """Stores the outcome of a stage, so that it survives a crash."""
    with open(path + ".new", "w") as file:
        json.dump([token, outcome], file)
        file.flush()
        os.fsync(file.fileno())
    os.replace(path + ".new", path)


def take(call):
    """Runs a call once, even if it arrives repeatedly, late or out of order."""
    key = f'{call["execution"]}/{call["stage"]}'
    path = os.path.join(STATE, key.replace("/", "~") + ".json")
    token = [call["token"]["epoch"], call["token"]["index"]]
    with alone:
        turn = turns.setdefault(key, threading.Lock())
    with turn:
        newest, outcome = json.load(open(path)) if os.path.exists(path) else ([0, 0], None)
        if token < newest:
            return {"stale": {"reason": f"a newer call has come, with token {newest}"}}
        if outcome and ("applied" in outcome or token == newest):
            return outcome
        if call["act"] == "observe":
            outcome = outcome or {"not_applied": {"reason": "the call never came", "retry": "backoff"}}
            remember(path, token, outcome)
            return outcome
        remember(path, token, {"unknown": {"reason": "the agent was stopped while it was at work"}})
        try:
            outcome = act(call)
        except Exception as why:
            outcome = {"unknown": {"reason": str(why)}}
        remember(path, token, outcome)
        return outcome


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        shown = self.headers.get("Authorization", "").removeprefix("Bearer ")
        if not hmac.compare_digest(shown.encode(), TOKEN.encode()):
            return self.send_error(401)
        if self.path != "/v1/calls":
            return self.send_error(404)
        answer = json.dumps(take(json.loads(body))).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)


ThreadingHTTPServer(("127.0.0.1", PORT), Handler).serve_forever()
