# The function of an update finds the values of its keys in `$tx.old`, and returns null for a key that is to have none.

- rule: concurrent updates of a missing key lose nothing
  steps:
    - {open: [], as: other}
    - each: {caller: !range [1, 4]}
      concurrently: true
      all:
        - {update: [$id], function: &append [{when: {tx.old: null}, return: x}, {return: $tx.old+}]}
        - {other.update: [$id], function: *append}
    - {get: [$id], returns: {value: x+++++++}}

- rule: an update starts over if its key is deleted
  steps:
    - {put: [$id, old]}
    - {update: [$id], function: [{when: {run: 1}, delete: [$id]}, {return: [$tx.old]}], returns: [null]}

- rule: an update keeps the TTL of its key
  steps:
    - {put: [$id, 1], with: {ttl: 3600}}
    - {update: [$id], function: [{return: 2}], returns: 2}
    - {http: [GET, "/v1/kv/$id?values=json"], returns: {json: 2}, as: item}
    - {http: [GET, /v1/leases/$item.lease], returns: {ttl: 1h0m0s}}

- rule: an update sets the TTL only of a new key, and refuses a plain ttl
  differs: go-no-ttl-in-updates
  steps:
    - {put: [$id/old, 0]}
    - {each: {key: [old, new]}, update: [$id/$key], with: {ttl_if_new: 3600}, function: [{return: 1}]}
    - {update_many: [[$id/old, $id/newer]], with: {ttl_if_new: 3600}, function: [{return: [2, 2]}]}
    - all: [{update: [$id/old], function: []}, {update_many: [[$id/old]], function: []}]
      with: {ttl: 3600}
      refused: ttl_if_new.*tx\.put
    - {update: [$id/old], with: {ttl_if_new: 0}, function: [], refused: ttl_if_new must be positive}
    - {get: [$id/old], returns: {value: 2, remaining: null}}
    - {each: {key: [new, newer]}, get: [$id/$key], returns: {remaining: !between [3000, 3601]}}

- rule: the TTL of an update pauses only on request, and an existing key keeps its kind
  differs: go-no-ttl-in-updates
  steps:
    - {put: [$id/real, 1], with: {ttl: 3600}}
    - {update: [$id/new], with: {ttl_if_new: 3600}, function: [{return: 1}]}
    - with: {ttl_if_new: 3600, ttl_pauses: true}
      all:
        - {update: [$id/one], function: [{return: 1}]}
        - {update_many: [[$id/many, $id/real]], function: [{return: [2, 2]}]}
    - {update_once: [{prefix: $id/, key: record}, [$id/one]], function: [{return: {values: [2]}}]}
    - {txn: [], with: {then: [{op: put, key: $id/raw, json: 1, ttl: 1h, ttl_pauses: true}]}}
    - each: {name: [real, new, one, many, record, raw]}
      all:
        - {http: [GET, "/v1/kv/$id/$name?values=json"], as: item}
        - {when: {name: !match real|new}, http: [GET, /v1/leases/$item.lease], returns: {deadline: !match ^2}}
        - {when: {name: !match one|many|record|raw}, http: [GET, /v1/leases/$item.lease], returns: {deadline: null}}
    - {update: [$id/one], with: {ttl_pauses: true}, function: [{return: 3}], refused: needs a ttl}

- rule: a key stays evictable through updates, and a watch reports its eviction
  steps:
    - {each: {key: [$id/a, $id/b]}, put: [$key, !repeat [x, 2000]], with: {evictable: true}}
    - {update_many: [[$id/b]], function: [{return: [2]}], differs: go-updates}
    - {update: [$id/a], function: [{return: !repeat [y, 2000]}]}
    - {get_many: [[$id/a, $id/b]], returns: [{evictable: true}, {evictable: true}]}
    - {put: [$id/b, 3]}
    - {get: [$id/b], returns: {evictable: !match false|nil}}
    - {watch: [], with: {key: $id/a}, as: watch}
    - {watch.next: [], returns: {items: [{key: $id/a}]}}
    - {http: [PUT, "/v1/quotas?prefix=$id/", {limit_bytes: 5000}]}
    - {put: [$id/c, !repeat [x, 3500]]}
    - {watch.next: [], returns: {events: [{key: $id/a, reason: evicted}]}}

- rule: every kind of update runs again if, and only if, what it has read through its tx has changed
  differs: go-updates
  steps:
    - {create_index: [$id], with: {prefix: $id/rooms/, fields: [{field: /room, type: text}]}}
    - each: {write: [{to: inside, runs: 2}, {to: outside, runs: 1}]}
      all:
        - {value: [$write.to/one], as: case}
        - update: [$id/$case]
          function:
            - {tx.list: [$id/rooms/$case/inside]}
            - &conflict {when: {run: 1}, put: [$id/rooms/$case/$write.to, {room: $case/$write.to}]}
            - &count {tx.ops: [[{op: add, key: $id/$write.to/commits, delta: 1}]]}
            - {return: $run}
        - {value: [$write.to/many], as: case}
        - {update_many: [[$id/$case]], function: [{tx.query: [$id], with: {equal: [$case/inside]}}, *conflict, *count, {return: [$run]}]}
        - {value: [$write.to/once], as: case}
        - update_once: [{prefix: $id/requests/, key: $case}, [$id/$case]]
          function: [{tx.query_page: [$id], with: {equal: [$case/inside]}}, *conflict, *count, {return: {values: [$run]}}]
        - {list: [$id/$write.to/], returns: [{value: 3}, {value: $write.runs}, {value: $write.runs}, {value: $write.runs}]}

- rule: an update of several keys runs again if one that it has only read has changed
  differs: go-updates
  steps:
    - {put: [$id/source, 1]}
    - update_many: [[$id/source, $id/copy]]
      function: [{when: {run: 1}, put: [$id/source, 2]}, {return: [$tx.old.0, $tx.old.0]}]
      returns: [2, 2]

- rule: an update deletes its key through its tx, or leaves it missing
  differs: go-updates
  steps:
    - {update_many: [[$id/a, $id/b]], function: [{return: [1, 1]}]}
    - {update_many: [[$id/a, $id/missing]], function: [{return: [2, null]}]}
    - {list: [$id/], returns: [{value: 2}, {value: 1}]}
    - {update: [$id/a], function: [{tx.delete: [$id/a]}]}
    - {update: [$id/b], function: [{tx.ops: [[{op: delete, key: $id/b}]]}, {return: $tx.old}]}
    - {list: [$id/], returns: []}

- rule: an update does not undo what its tx has written to its key
  differs: go-updates
  steps:
    - {update: [$id], function: [{tx.put: [$id, 1], with: {ttl: 3600}}, {return: 1}]}
    - all:
        - {update: [$id], function: [{tx.delete: [$id]}, {return: 0}]}
        - {update: [$id], function: [{tx.put: [$id, 5]}, {return: 0}]}
        - {update: [$id], function: [{tx.add: [$id, 5]}, {return: 0}]}
        - {update: [$id], function: [{tx.ops: [[{op: delete, key: $id}]]}, {return: 0}]}
      refused: through its tx, and also returned
    - {update: [$id], function: [{tx.require: [$id]}, {return: 2}]}
    - {get: [$id], returns: {value: 2, remaining: !above 0}}

- rule: an update writes nothing after a mistake, or under a lost lock
  differs: go-updates
  steps:
    - {put: [$id, 0]}
    - {update: [$id], function: [], refused: must return}
    - {each: {values: [null, ab, [], [1], [1, 2, 3]]}, update_many: [[$id, $id/b]], function: [{return: $values}], refused: must return}
    - each: {bad: [{keys: [$id, $id], error: distinct}, {keys: ab, error: keys}, {keys: [$id, null], error: key must be}]}
      update_many: [$bad.keys]
      function: &write-both [{return: [1, 2]}]
      refused: $bad.error
    - {lock: [$id], with: {ttl: 600}, as: lock}
    - {lock.release: []}
    - {update_many: [[$id, $id/b]], with: {guard: $lock}, function: *write-both, fails: guard_failed}
    - {list: [$id], returns: [{value: 0}]}
    - {update_many: [[]], function: [{return: []}], returns: []}
