# These rules measure no time. They start a longer TTL afterwards, on the same clock, and wait for it to end.
- rule: a TTL or a delay below a second is not rounded up
  steps:
    - {put: [$id/key/touch, 1]}
    - {put: [$id/key/put, 1], with: {ttl: 0.05}}
    - {add: [$id/key/add, 1], with: {ttl: 0.05}}
    - {touch: [$id/key/touch], with: {ttl: 0.05}}
    - {enqueue: [$id, 1], with: {delay: 0.05}}
    - transaction: []
      function:
        - {tx.put: [$id/key/tx.put, 1], with: {ttl: 0.05}}
        - {tx.add: [$id/key/tx.add, 1], with: {ttl: 0.05}}
        - {tx.enqueue: [$id, 2], with: {delay: 0.05}}
    - &start {http: [POST, /v1/txn, {then: [{op: put, key: $id/timer, value: "", ttl: 200ms, ttl_pauses: true}]}], returns: {results: [{remaining_ms: 200}]}}
    - &wait {http: [GET, "/v1/kv?prefix=$id/timer"], returns: {items: !length [0]}, until: true}
    - {http: [GET, "/v1/kv?prefix=$id/key/"], returns: {items: !length [0]}}
    - {http: [GET, /v1/queues/$id], returns: {ready: 2, delayed: 0}}

- rule: a backoff below a second is not rounded up
  steps:
    - {enqueue: [$id, 1]}
    - {work: [$id], with: {max_attempts: 2, backoff: 0.05}, background: worker, function: [{throw: no luck}]}
    - {http: [GET, "/v1/kv?prefix=queues/$id/error/"], returns: {items: !length [1]}, until: true}
    - *start
    - *wait
    - {http: [GET, /v1/queues/$id], returns: {delayed: 0}}
    - {worker.cancel: []}
    - {worker.wait: []}
