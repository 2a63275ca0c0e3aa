- rule: jobs are retried until they succeed or become dead letters
  steps:
    - {each: {value: [returns, flaky, fails, permanent]}, enqueue: [$id, $value]}
    - work: [$id]
      with: {concurrency: 3, max_attempts: 2, backoff: 0.001}
      background: worker
      function:
        - {note: [$job.value $job.attempt]}
        - {when: {job.value: permanent}, throw: permanent}
        - {when: {job.value: fails}, throw: no luck}
        - {when: {job.value: flaky, job.attempt: 1}, throw: no luck}
        - {return: {message_id: 1}}
    - {http: [GET, /v1/queues/$id], returns: {ready: 0, in_flight: 0, delayed: 0, dead: 2}, until: true}
    - {notes: [], returns: !unordered [returns 1, flaky 1, flaky 2, fails 1, fails 2, permanent 1]}
    - {http: [GET, "/v1/kv?prefix=queues/$id/error/"], returns: {items: [{value: !match no luck}, {value: !match permanent}]}}
    - {worker.cancel: []}
    - {worker.wait: []}

- rule: a job that exceeds its timeout uses an attempt, even if its handler then returns
  steps:
    - {enqueue: [$id, 1]}
    - work: [$id]
      with: {job_timeout: 0.05, max_attempts: 2, backoff: 0.001}
      background: worker
      function: [{note: [$job.attempt]}, &canceled {job.canceled: [], returns: true, until: true}]
    - {http: [GET, /v1/queues/$id], returns: {dead: 1}, until: true}
    - {notes: [], returns: [1, 2]}
    - {http: [GET, "/v1/kv?prefix=queues/$id/error/"], returns: {items: [{value: !match "time.*out"}]}}

- rule: a job that a shutdown interrupts keeps its attempt, whether its handler returns or fails
  steps:
    - {enqueue: [$id, !bytes ff]}
    - each: {fails: [true, false]}
      all:
        - work: [$id]
          with: {grace: 0, max_attempts: 1}
          background: worker
          function:
            - {note: [{attempt: $job.attempt, value: $job.value}]}
            - &stop {worker.cancel: []}
            - *canceled
            - {when: {fails: true}, throw: canceled}
        - {worker.wait: []}
    - {notes: [], returns: [&first {attempt: 1, value: !bytes ff}, *first]}
    - {http: [GET, /v1/queues/$id], returns: {ready: 1, dead: 0}}

- rule: a job that ends within the grace period is acknowledged
  steps:
    - {enqueue: [$id, 1]}
    - {work: [$id], with: {grace: 600}, background: worker, function: [*stop, {get: [$id]}, {job.canceled: [], returns: false}]}
    - {worker.wait: []}
    - &empty {http: [GET, /v1/queues/$id], returns: {ready: 0, in_flight: 0, delayed: 0, dead: 0}, until: true}

- rule: a canceled job can still be acknowledged by done
  steps:
    - each: {limit: [{grace: 0}, {job_timeout: 0.05}]}
      all:
        - {enqueue: [$id, 1]}
        - {work: [$id], with: $limit, background: worker, function: [*stop, *canceled, {job.done: [[{op: add, key: $id, delta: 1}]]}]}
        - {worker.wait: []}
        - *empty
    - {get: [$id], returns: {value: 2}}

- rule: the writes of done commit with the acknowledgment, or not at all
  steps:
    - {enqueue: [$id, 1]}
    - work: [$id]
      with: {backoff: 0.001}
      background: worker
      function:
        - when: {job.attempt: 1}
          all:
            - {job.done: [[{op: add, key: $id, delta: 10}, {op: add, key: $id/n, delta: 1, max: 0}]], fails: out_of_bounds}
            - {throw: refused}
        - {proxy: [{match: $id/last, do: lose, times: 1}]}
        - {job.done: [[{op: add, key: $id, delta: 1}, {op: put, key: $id/last, json: $job.attempt}]]}
        - {note: [done]}
    - {notes: [], returns: [done], until: true}
    - *empty
    - {list: [$id], returns: [{value: 1}, {value: 2}]}

- rule: a job that the worker no longer holds commits nothing
  steps:
    - {enqueue: [$id, 1]}
    - work: [$id]
      background: worker
      function:
        - {http: [DELETE, /v1/queues/$id/jobs/$job.id]}
        - {job.done: [[{op: add, key: $id, delta: 1}]], fails: job_lost}
        - {note: [done]}
    - {notes: [], returns: [done], until: true}
    - {get: [$id], returns: null}

- rule: a handler that ignores its cancellation holds its group, but not the worker
  steps:
    - {each: {job: [{value: hangs, group: a}, {value: next, group: a}, {value: other, group: b}]}, enqueue: [$id, $job.value], with: {group: $job.group}}
    - work: [$id]
      with: {job_timeout: 0.001}
      background: worker
      function:
        - {when: {job.value: hangs}, notes: [], returns: [other], until: true}
        - {note: [$job.value]}
        - {job.done: []}
    - {notes: [], returns: [other, hangs, next], until: true}

- rule: a unique job merges with the waiting one, or replaces it
  steps:
    - {enqueue: [$id, 1], with: {unique: key}, as: first}
    - {enqueue: [$id, 2], with: {unique: key}, returns: $first}
    - {enqueue: [$id, 3], with: {unique: key, replace: true}}
    - {http: [POST, "/v1/queues/$id/receive?values=json", {limit: 5}], returns: {jobs: [{json: 3}]}}

- rule: a job is canceled by its ID or its unique key, once
  steps:
    - {enqueue: [$id, 1], as: job}
    - {transaction: [], function: [{tx.enqueue: [$id, 2], with: {unique: key, delay: 3600}}]}
    - {each: {found: [true, false], name: [{id: $job}, {unique: key}]}, cancel_job: [$id], with: $name, returns: $found}

- rule: a worker runs one suspect at a time, and other jobs beside it
  steps:
    - {each: {i: [1, 2]}, enqueue: [$id, suspect]}
    - {http: [POST, /v1/queues/$id/receive, {limit: 2, visibility: 1s}]}
    - {http: [GET, /v1/queues/$id], returns: {ready: 2}, until: true}
    - work: [$id]
      with: {concurrency: 5, max_attempts: 2, visibility: 600}
      background: worker
      function:
        - {note: [$job.value]}
        - {when: {run: 1}, all: [{enqueue: [$id, healthy]}, {notes: [], returns: !match healthy, until: true}, {note: [end]}]}
    - *empty
    - {notes: [], returns: [suspect, healthy, end, suspect]}

- rule: a client that closes during an acknowledgment returns the job that came with it
  differs: go-close
  steps:
    - {enqueue: [$id, 1]}
    - work: [$id]
      with: {visibility: 600}
      background: worker
      function: [{enqueue: [$id, 2]}, {proxy: [{match: ^POST /v1/batch, do: hold}], as: held}, {note: [$job.value]}]
    - {notes: [], returns: [1], until: true}
    - {held.count: [], returns: !above 0, until: true}
    - {close: [], background: closing}
    - {get: [$id], with: {timeout: 0.2}, fails: closed, until: true}
    - {held.end: []}
    - {closing.wait: []}
    - {worker.wait: [], fails: closed}
    - {http: [POST, "/v1/queues/$id/receive?values=json", {limit: 9}], returns: {jobs: [{json: 2, attempt: 1}]}}
    - {notes: [], returns: [1]}

- rule: a worker whose client is closed during a job ends, and the process goes on
  steps:
    - {enqueue: [$id, 1]}
    - {work: [$id], with: {grace: 0}, background: worker, function: [{close: []}, {throw: closed}]}
    - {worker.wait: [], fails: closed}
    - {open: []}

- rule: closing the client cancels the jobs of a worker, even within its grace period
  steps:
    - each: {stopped: [false, true]}
      all:
        - {open: [], as: client}
        - {enqueue: [$id, 1]}
        - work: [$id]
          with: {grace: 600, visibility: 600}
          background: worker
          function: [{when: {stopped: true}, worker.cancel: []}, {close: []}, *canceled]
        - {worker.wait: [], may_fail: closed}

- rule: a worker outlives hooks that fail
  steps:
    - {open: [], with: {failing_hooks: true}, as: client}
    - {enqueue: [$id, 1]}
    - work: [$id]
      with: {backoff: 0.001, visibility: 600}
      background: worker
      function: [{when: {job.attempt: 1}, throw: no luck}, {note: [$job.value]}]
    - {notes: [], returns: [1], until: true}
    - *empty
    - {proxy: [{do: respond, status: 403, body: {code: permission_denied, status: 403, outcome: not_applied}}], as: denial}
    - {denial.count: [], returns: !above 1, until: true}
    - {denial.end: []}
    - {enqueue: [$id, 2]}
    - {notes: [], returns: [1, 2], until: true}

- rule: a worker outlasts an outage, but not a refusal at its start
  steps:
    - {proxy: [{do: respond, status: 403, body: {code: permission_denied, status: 403, outcome: not_applied}}], as: denial}
    - {work: [$id], function: [], fails: permission_denied}
    - {denial.end: []}
    - {proxy: [{do: cut}], as: outage}
    - {work: [$id], background: worker, function: [{note: [$job.value]}]}
    - {outage.count: [], returns: !above 2, until: true}
    - {outage.end: []}
    - {enqueue: [$id, 1]}
    - *empty
    - {close: []}
    - {worker.wait: [], fails: closed}
