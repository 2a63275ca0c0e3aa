# Writes that are guarded by the ownership of a pool's partition. The guard is the text of a Trivet-Owner header.

- rule: every write of an owner is admitted, and none of a former owner
  steps:
    - &join
      all:
        - {http: [PUT, /v1/pools/$id, {partitions: 1, ttl: 10m}]}
        - {http: [PUT, /v1/pools/$id/instances/a, {address: "127.0.0.1:1"}], as: instance}
        - {value: [$id/0=$instance.partitions.0.token], as: owner}
    - &writes
      with: {guard: $owner}
      all:
        - {put: [$id, {}], with: {ttl: 3600}}
        - {patch: [$id, {a: 1}]}
        - {touch: [$id]}
        - {update: [$id], function: [{return: 1}]}
        - {update_many: [[$id]], function: [{return: [2]}], differs: go-updates}
        - {update_once: [{prefix: $id/, key: ""}, [$id]], function: [{return: {values: [3]}}], differs: go-updates}
        - {add: [$id, 1]}
        - {txn: [], with: {then: [{op: put, key: $id, json: 1}]}}
        - {request: [PUT, /v1/kv/$id], with: {body: 1}, differs: go-request}
        - {enqueue: [$id, 1]}
        - {delete: [$id]}
    - &leave {http: [DELETE, /v1/pools/$id/instances/a]}
    - {all: [*writes], fails: guard_failed}

- rule: a malformed guard is refused
  differs: go-types
  steps:
    - each: {owner: ["p/0=1\r\nif-match: \"1\"", "p/0=1\n", "p/0=1\0", é/0=1, name, p/0=x, " "]}
      concurrently: true
      all: [*writes]
      fails: {code: bad_request, message: !match Trivet-Owner}
    - {each: {owner: [[p/0=1], !bytes 702f303d31]}, concurrently: true, all: [*writes], refused: a guard must be}
    - {get: [$id], returns: null}

- rule: a former owner gets the recorded result of a request, but applies no other
  steps:
    - *join
    - &pay {transaction: [], with: {once: &once {prefix: $id/, key: a}, guard: $owner}, function: [{tx.add: [$id, 1]}, {return: paid}], returns: paid}
    - *leave
    - *pay
    - {update_once: [*once, [$id]], with: {guard: $owner}, function: [{throw: the function has run}], returns: paid, differs: go-updates}
    - {transaction: [], with: {once: &next {prefix: $id/, key: b}, guard: $owner}, function: [{tx.add: [$id, 1]}], fails: guard_failed}
    - {transaction: [], with: {once: *next}, function: [{tx.add: [$id, 10]}]}
    - {get: [$id], returns: {value: 11}}

- rule: a request returns the result of a duplicate that has committed before its guard failed
  steps:
    - *join
    - {open: [], as: other}
    - transaction: []
      with: {once: *once, guard: $owner}
      function:
        - *leave
        - {other.transaction: [], with: {once: *once}, function: [{tx.add: [$id, 1]}, {return: first}]}
        - {tx.add: [$id, 10]}
        - {return: too late}
      returns: first
    - {get: [$id], returns: {value: 1}}

- rule: a request does not report a failed guard if it cannot read its record afterwards
  steps:
    - *join
    - *leave
    - transaction: []
      with: {once: *once, guard: $owner}
      function:
        - {tx.add: [$id, 1]}
        # The request that is skipped is the commit.
        - proxy: [{match: /v1/(txn|kv|batch), skip: 1, do: respond, status: 403, body: {code: permission_denied, status: 403, outcome: not_applied}}]
      fails: {code: permission_denied, outcome: !match .}

- rule: an idempotency key replays each kind of write, to a former owner and to another client
  steps:
    - *join
    - &as-owner
      with: {guard: $owner}
      all: &keyed
        - {put: [$id, {}], with: {idempotency_key: $id-put, if_revision: 0, ttl: 3600}, returns: {version: 1}}
        - {patch: [$id, {a: 1}], with: {idempotency_key: $id-patch}, returns: {version: 2}}
        - {touch: [$id], with: {idempotency_key: $id-touch, ttl: 7200}, returns: {value: {a: 1}}}
        - {delete: [$id], with: {idempotency_key: $id-delete}, returns: true}
        - {add: [$id, 1], with: {idempotency_key: $id-add}, returns: {value: 1}}
        - {txn: [], with: {idempotency_key: $id-txn, then: [{op: add, key: $id, delta: 1}]}, returns: {succeeded: true}}
        - {enqueue: [$id, 1], with: {idempotency_key: $id-enqueue, delay: 3600}}
    - *leave
    - *as-owner
    - {open: [], as: client}
    - {all: *keyed}
    - {get: [$id], returns: {value: 2}}
    - {http: [GET, /v1/queues/$id], returns: {delayed: 1}}
    - {add: [$id, 7], with: {idempotency_key: $id-put}, fails: idempotency_key_reused}

- rule: an idempotency key stays unused after a failed guard
  steps:
    - *join
    - *leave
    - {add: [$id, 1], with: {idempotency_key: $id, guard: $owner}, fails: guard_failed}
    - {add: [$id, 1], with: {idempotency_key: $id}, returns: {value: 1}}
