- rule: a lock passes to its waiter, and guards writes
  steps:
    - {lock: ["$id/a,b=c"], with: {ttl: 600}, as: first}
    - {lock: ["$id/a,b=c"], fails: locked}
    - {lock: ["$id/a,b=c"], with: {ttl: 600, wait: .inf}, background: waiter}
    - {http: [GET, "/v1/locks/$id/a,b=c"], returns: {waiting: 1}, until: true}
    - {put: [$id, {}], with: {guard: $first}}
    - {first.release: []}
    - {waiter.wait: [], returns: {token: !above $first.token}, as: second}
    - {first.lost: [], returns: true}
    - {second.lost: [], returns: false}
    - all: [{put: [$id, 2]}, {patch: [$id, {}]}, {delete: [$id]}, {add: [$id/n, 1]}, {touch: [$id]}, {enqueue: [$id, 1]}, {txn: [], with: {then: [{op: delete, key: $id}]}}]
      with: {guard: $first}
      fails: guard_failed
    - {delete: [$id], with: {guard: $second}, returns: true}
    - {second.release: []}
    - {second.release: []}

- rule: a waiter whose time is up leaves the queue
  steps:
    - {lock: [$id], with: {ttl: 600}}
    - {each: {wait: [0, 0.2]}, lock: [$id], with: {wait: $wait}, fails: locked}
    - {lock: [$id], with: {wait: -1}, refused: wait}
    - {http: [GET, /v1/locks/$id], returns: {waiting: 0}, until: true}

- rule: a canceled waiter leaves the queue
  differs: python-cancellation
  steps:
    - {lock: [$id], with: {ttl: 600}}
    - {lock: [$id], with: {ttl: 600, wait: .inf}, background: waiter}
    - {http: [GET, /v1/locks/$id], returns: {waiting: 1}, until: true}
    - {waiter.cancel: []}
    - {waiter.wait: [], fails: aborted, differs: {go-context: {fails: {code: canceled, outcome: !match .}}}}
    - {http: [GET, /v1/locks/$id], returns: {waiting: 0}, until: true}

- rule: a lock whose grant is lost is acquired once
  steps:
    - {proxy: [{match: ^POST /v1/locks, do: lose, times: 1}]}
    - {lock: [$id], with: {ttl: 600, owner: me}, as: lock}
    - {http: [GET, /v1/locks/$id], returns: {holder: {token: $lock.token, owner: me}, waiting: 0}}
    - {proxy: [{match: ^DELETE /v1/locks, do: lose, times: 1}]}
    - {lock.release: []}
    - {http: [GET, /v1/locks/$id], returns: {holder: null}}

- rule: a release reports a loss that no renewal has noticed
  steps:
    - {lock: [$id], with: {ttl: 600}, as: lock}
    - {http: [DELETE, "/v1/locks/$id?token=$lock.token"]}
    - {lock.release: [], fails: lock_lost, differs: {go-unlock: {fails: guard_failed}}}
    - {lock.release: [], differs: {go-unlock: {fails: guard_failed}}}

- rule: a lock is renewed, and is lost if it cannot be
  steps:
    - {proxy: [{match: ^PUT /v1/locks, do: count}], as: renewals}
    - {lock: [$id], with: {ttl: 4}, as: lock}
    - {renewals.count: [], returns: !above 0, until: true}
    - {lock.lost: [], returns: false}
    - {proxy: [{do: cut}]}
    - {lock.lost: [], returns: true, until: true}

- rule: the locks of a closed client are lost
  steps:
    - {lock: [$id], with: {ttl: 600}, as: lock}
    - {close: []}
    - {lock.lost: [], returns: true, until: true}
