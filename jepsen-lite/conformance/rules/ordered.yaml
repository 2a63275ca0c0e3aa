# Repeated writes of one key in a transaction, and the steps `insert` and `require`.
# Within a function, a call without `tx.` is a concurrent one of another caller.

- rule: the writes of a key apply in order, and change it once
  steps:
    - {put: [$id/wallet, 100]}
    - {put: [$id/mug, {stock: 5, note: old}]}
    - {watch: [], with: {prefix: $id/}, as: watch}
    - {watch.next: [], returns: {items: !length [2]}}
    - transaction: []
      function:
        - {tx.add: [$id/mug, -3], with: {field: /stock, min: 0}}
        - {tx.add: [$id/wallet, -20], with: {min: 0}}
        - {tx.add: [$id/mug, 3], with: {field: /sold}}
        - {tx.patch: [$id/mug, {buyer: ann, note: null}]}
        - {tx.add: [$id/mug, -1], with: {field: /stock, min: 0}}
        - {tx.add: [$id/wallet, -1], with: {min: 0}}
    - {list: [$id/], returns: &final [{value: !exactly {stock: 1, sold: 3, buyer: ann}, version: 2}, {value: 79, version: 2}]}
    - {watch.next: [], returns: {events: *final}}

- rule: a put or a delete keeps its place among the additions and patches of its key
  steps:
    - {each: {key: [a, b, c, d, e]}, put: [$id/$key, 100]}
    - transaction: []
      function:
        - {all: [{tx.put: [$id/a, 1]}, {tx.add: [$id/a, 2]}]}
        - {all: [{tx.put: [$id/b, 1]}, {tx.add: [$id/b, 2]}, {tx.put: [$id/b, 7]}]}
        - {all: [{tx.add: [$id/c, 1]}, {tx.delete: [$id/c]}, {tx.add: [$id/c, 5]}]}
        - {all: [{tx.put: [$id/d, {x: 1}]}, {tx.patch: [$id/d, {y: 2}]}]}
        - {all: [{tx.put: [$id/e, 1]}, {tx.add: [$id/e, 2]}, {tx.delete: [$id/e]}]}
    - {list: [$id/], returns: [{value: 3}, {value: 7}, {value: 5}, {value: !exactly {x: 1, y: 2}}]}

- rule: a put does not move ahead of another operation on its key
  steps:
    - transaction: []
      function: [{tx.put: [$id, 1]}, {tx.ops: [[{op: add, key: $id, delta: 10}]]}, {tx.put: [$id, 2]}]
    - {get: [$id], returns: {value: 2, version: 1}}
    - transaction: []
      function: [{tx.delete: [$id]}, {tx.ops: [[{op: require, key: $id}]]}, {tx.put: [$id, 3]}]
      fails: key_not_found

- rule: a put or a delete replaces the one before it, and so takes no room in the transaction
  steps:
    - transaction: []
      function: [{each: {i: !range [1, 300]}, all: [{tx.delete: [$id]}, {tx.put: [$id, $i]}]}]
    - {get: [$id], returns: {value: 300, version: 1}}

- rule: each addition to a key takes room in the transaction
  steps:
    - transaction: []
      function: [{each: {i: !range [1, 512]}, tx.add: [$id, 1]}, {tx.add: [$id, 1], fails: too_large}]
      fails: too_large

- rule: each step checks its own bounds, even if a later one undoes or replaces it
  steps:
    - {put: [$id/n, 10]}
    - {put: [$id/doc, {n: 10}]}
    - each: {of: [{key: $id/n, floor: {min: 0}, free: {}}, {key: $id/doc, floor: {field: /n, min: 0}, free: {field: /n}}]}
      all:
        - transaction: []
          function: [{tx.add: [$of.key, -6], with: $of.floor}, {tx.add: [$of.key, -6], with: $of.floor}]
          fails: {code: out_of_bounds, message: !match 'key "$of.key": ', problem: {value: 4}}
        - {transaction: [], function: [&overdraw {tx.add: [$of.key, -11], with: $of.floor}, {tx.add: [$of.key, 11], with: $of.free}], fails: out_of_bounds}
        - {transaction: [], function: [*overdraw, {tx.put: [$of.key, 0]}], fails: out_of_bounds}
        - {transaction: [], function: [*overdraw, {tx.delete: [$of.key]}], fails: out_of_bounds}
        - {transaction: [], function: [{tx.add: [$of.key, 1], with: $of.free}, *overdraw]}
    - {list: [$id/], returns: [{value: {n: 0}, version: 2}, {value: 0, version: 2}]}
    - {transaction: [], function: [{tx.patch: [$id/missing, {a: 1}]}, {tx.put: [$id/missing, 1]}], fails: key_not_found}
    - {transaction: [], function: [{tx.delete: [$id/doc]}, {tx.patch: [$id/doc, {a: 1}]}], fails: key_not_found}

- rule: an index sees only the final value of a key
  steps:
    - {create_index: [$id], with: {prefix: $id/, fields: [{field: /n, type: decimal}], unique: true}}
    - {fill: [$id/, 2]}
    - transaction: []
      function: [{tx.patch: [$id/+0000, {n: text}]}, {tx.patch: [$id/+0000, {n: 1}]}, {tx.add: [$id/+0000, 1], with: {field: /n}}]
    - {query: [$id], returns: [{key: $id/+0001}, {key: $id/+0000, value: {n: 2}}]}

- rule: repeated additions do not conflict with other writers
  steps:
    - transaction: []
      function: [{tx.add: [$id, 1]}, {add: [$id, 100]}, {tx.add: [$id, 2]}, {return: $run}]
      returns: 1
    - {get: [$id], returns: {value: 103}}

- rule: a get replays the earlier patches and additions as the member applies them
  steps:
    - each:
        case:
          - {old: 5, call: add, of: 2, with: {}, new: 7}
          # A bound restricts only the steps that move toward it.
          - {old: -9, call: add, of: 2, with: {min: 0}, new: -7}
          - {old: 9, call: add, of: -2, with: {max: 0}, new: 7}
          - {old: {n: 1, s: x}, call: add, of: 2, with: {field: /n, max: 3}, new: {n: 3, s: x}}
          - {old: {}, call: add, of: 2, with: {field: /n}, new: {n: 2}}
          - {old: {n: null}, call: add, of: 2, with: {field: /n}, new: {n: 2}}
          - {old: {a/b: {"~1": 1}}, call: add, of: 2, with: {field: /a~1b/~01}, new: {a/b: {"~1": 3}}}
          - {old: {a: {b: 1, c: 2}, d: [1, 2], e: null}, call: patch, of: {a: {b: null, f: 1.5}, d: [null]}, with: {}, new: {a: {c: 2, f: 1.5}, d: [null], e: null}}
          - {old: {a: 1}, call: patch, of: {a: {b: null, c: {d: null}}, z: null}, with: {}, new: {a: {c: {}}}}
          - {old: !bytes "6e756c6c", call: patch, of: {a: 1}, with: {}, new: {a: 1}} # null
          - {old: {}, call: patch, of: {__proto__: {a: 1}, constructor: {b: 2}}, with: {}, new: {__proto__: {a: 1}, constructor: {b: 2}}}
      all:
        - {put: [$id, $case.old]}
        - transaction: []
          function:
            - {tx.$case.call: [$id, $case.of], with: $case.with}
            - {each: {i: [1, 2]}, tx.get: [$id], returns: {value: !exactly $case.new, version: 0, mod_revision: 0}}
        - {get: [$id], returns: {value: !exactly $case.new}}

- rule: a get sees each step of its key
  steps:
    - {put: [$id/doc, {n: 1}]}
    - transaction: []
      function:
        - {tx.get: [$id/doc], returns: {value: {n: 1}}}
        - {tx.add: [$id/doc, 1], with: {field: /n}}
        - {tx.add: [$id/new, 5]}
        - {tx.get_many: [[$id/doc, $id/new, $id/none]], returns: [{value: {n: 2}}, {value: 5}, null]}
        - {tx.patch: [$id/doc, {n: 10, m: 1}]}
        - {tx.add: [$id/doc, 1], with: {field: /n}}
        - {tx.get: [$id/doc], returns: {value: !exactly {n: 11, m: 1}}}
        - {tx.delete: [$id/new]}
        - {tx.get: [$id/new], returns: null}
        - {tx.add: [$id/new, 2]}
        - {tx.get: [$id/new], returns: {value: 2}}
    - {list: [$id/], returns: [{value: {n: 11, m: 1}}, {value: 2}]}

- rule: a get after an addition makes the commit depend on the key, unless the transaction has set its value
  steps:
    - transaction: []
      function: [{tx.add: [$id, 1]}, {tx.get: [$id], as: item}, {when: {run: 1}, put: [$id, 10]}, {return: [$run, $item.value]}]
      returns: [2, 11]
    - each: {first: [{call: put, args: 5, sum: 6}, {call: delete, sum: 1}]}
      transaction: []
      function:
        - {when: {first.call: put}, tx.put: [$id, $first.args]}
        - {when: {first.call: delete}, tx.delete: [$id]}
        - {tx.add: [$id, 1]}
        - {tx.get: [$id], returns: {value: $first.sum}}
        - {put: [$id, 20]}
        - {return: $run}
      returns: 1

- rule: a get fails like the commit if a step fails, and nothing is written
  steps:
    - each:
        case:
          - {old: 1, call: add, of: -2, with: {min: 0}, error: {code: out_of_bounds, problem: {value: 1}}}
          - {old: {n: 1}, call: add, of: 2, with: {field: /n, max: 2}, error: {code: out_of_bounds, problem: {value: 1}}}
          - {old: !bytes "39323233333732303336383534373735383037", call: add, of: 1, with: {}, error: {code: overflow}} # 2**63 - 1
          - {old: "1", call: add, of: 1, with: {}, error: {code: not_a_number}}
          - {old: true, call: add, of: 1, with: {}, error: {code: not_a_number}}
          - {old: !bytes "312e30", call: add, of: 1, with: {}, error: {code: not_a_number}} # 1.0
          - {old: {n: 1.5}, call: add, of: 1, with: {field: /n}, error: {code: not_a_number}}
          - {old: {}, call: add, of: 1, with: {field: /a/n}, error: {code: not_a_number}}
          - {old: {a: [1]}, call: add, of: 1, with: {field: /a/0}, error: {code: not_a_number}}
          - {old: !bytes ff, call: add, of: 1, with: {field: /n}, error: {code: not_a_document}}
          - {old: !bytes ff, call: patch, of: {a: 1}, with: {}, error: {code: not_a_document}}
          - {old: 7, call: patch, of: {a: 1}, with: {}, error: {code: not_a_document}}
          - {old: [1], call: patch, of: {a: 1}, with: {}, error: {code: not_a_document}}
          - {old: '{"a":2}', call: patch, of: {a: 1}, with: {}, error: {code: not_a_document}}
          - {old: missing, call: add, of: 1, with: {field: /n}, error: {code: key_not_found}}
          - {old: missing, call: patch, of: {a: 1}, with: {}, error: {code: key_not_found}}
      all:
        - {put: [$id/a, $case.old]}
        - {when: {case.old: missing}, delete: [$id/a]}
        - {transaction: [], function: [&failing {tx.$case.call: [$id/a, $case.of], with: $case.with}], fails: $case.error}
        - transaction: []
          function: [*failing, {tx.get: [$id/a], fails: $case.error}, {tx.put: [$id, 1]}]
          fails: {code: $case.error.code, message: !match 'key "$id/a": '}
    - &nothing {get: [$id], returns: null}

- rule: a TTL passes from step to step as it does between separate writes
  steps:
    - {each: {key: [stored, recreated]}, put: [$id/$key, 1], with: &hour {ttl: 3600}}
    - transaction: []
      function:
        - {all: [{tx.add: [$id/stored, 1]}, {tx.add: [$id/stored, 1], with: &longer {ttl: 7200}}]}
        - {all: [{tx.add: [$id/counter, 1], with: *hour}, {tx.add: [$id/counter, 1], with: *longer}]}
        - {all: [{tx.put: [$id/patched, {}], with: *hour}, {tx.patch: [$id/patched, {a: 1}]}]}
        - {all: [{tx.put: [$id/kept, 1], with: *hour}, {tx.add: [$id/kept, 1]}, {tx.put: [$id/kept, 5], with: {keep_ttl: true}}]}
        - {all: [{tx.insert: [$id/inserted, 1], with: *hour}, {tx.put: [$id/inserted, 2], with: {keep_ttl: true}}]}
        - {all: [{tx.insert: [$id/replaced, 1], with: *longer}, {tx.put: [$id/replaced, 2], with: *hour}]}
        - {all: [{tx.insert: [$id/cleared, 1], with: *hour}, {tx.put: [$id/cleared, 2]}]}
        - {all: [{tx.delete: [$id/recreated]}, {tx.add: [$id/recreated, 1]}]}
    - each: {key: [stored, counter, patched, kept, inserted, replaced]}
      all:
        - {http: [GET, "/v1/kv/$id/$key?values=json"], as: item}
        - {http: [GET, /v1/leases/$item.lease], returns: {ttl: 1h0m0s}}
    - {each: {key: [cleared, recreated]}, http: [GET, "/v1/kv/$id/$key?values=json"], returns: {lease: 0}}

- rule: an insert of an existing key fails without a retry, and names the key
  steps:
    - {put: [$id/taken, old]}
    - transaction: []
      function: [{note: [$run]}, {tx.insert: [$id/free, new]}, {tx.insert: [$id/taken, new]}, {tx.put: [$id, 1]}]
      fails: &exists {code: key_exists, message: !match 'key "$id/taken"', problem: {key: $id/taken}}
    - {notes: [], returns: [1]}
    - {list: [$id], returns: [{value: old, version: 1}]}

- rule: no later write replaces an insert, which sees the earlier ones
  steps:
    - {put: [$id/taken, old]}
    - fails: *exists
      all:
        - {transaction: [], function: [{tx.insert: [$id/taken, 1]}, {tx.put: [$id/taken, 2]}]}
        - {transaction: [], function: [{tx.insert: [$id/taken, 1]}, {tx.delete: [$id/taken]}]}
        - {transaction: [], function: [{tx.delete: [$id/taken]}, {tx.insert: [$id/taken, 1]}, {tx.insert: [$id/taken, 2]}]}
    - {transaction: [], function: [{tx.put: [$id, 1]}, {tx.insert: [$id, 2]}], fails: key_exists}
    - transaction: []
      function:
        - {all: [{tx.insert: [$id/a, 1]}, {tx.put: [$id/a, 2]}]}
        - {all: [{tx.insert: [$id/b, 1]}, {tx.delete: [$id/b]}]}
        - {all: [{tx.delete: [$id/taken]}, {tx.insert: [$id/taken, new]}]}
    - {list: [$id], returns: [{key: $id/a, value: 2, version: 1}, {key: $id/taken, value: new}]}

- rule: an insert is decided at the commit, and a get returns its value without a read
  steps:
    - {put: [$id/taken, old]}
    - transaction: []
      function:
        - {tx.insert: [$id/taken, {n: 1}]}
        - {tx.get: [$id/taken], returns: {value: {n: 1}}}
        - {tx.add: [$id/taken, 1], with: {field: /n}}
        - {tx.get: [$id/taken], returns: {value: {n: 2}}}
        - {delete: [$id/taken]}
        - {return: $run}
      returns: 1
    - {get: [$id/taken], returns: {value: {n: 2}}}

- rule: a transaction with ten inserts and a require is one request
  steps:
    - {put: [$id, 1]}
    - {proxy: [{match: /v1/(kv|txn|batch), do: count}], as: requests}
    - {transaction: [], function: [{tx.require: [$id]}, {each: {i: !range [1, 10]}, tx.insert: [$id/$i, $i]}]}
    - {when: {maybe_hedged: false}, requests.count: [], returns: 1}
    - {list: [$id/], returns: !length [10]}

- rule: an insert whose response is lost does not fail on its own key
  steps:
    - {transaction: [], function: [{tx.insert: [$id, 1]}, {proxy: [{match: $id|txn, do: lose, times: 1}]}]}
    - {get: [$id], returns: {value: 1, version: 1}}

- rule: a require of a missing key fails without a retry, and names the key
  steps:
    - {put: [$id/present, 1]}
    - transaction: []
      function: [{note: [$run]}, {tx.put: [$id, 1]}, {tx.require: [$id/present]}, {tx.require: [$id/absent]}]
      fails: &missing {code: key_not_found, message: !match 'key "$id/absent"', problem: {key: $id/absent}}
    - {notes: [], returns: [1]}
    - *nothing
    - {transaction: [], function: [{tx.require: [$id/absent]}], fails: *missing}
    - {transaction: [], function: [{tx.require: [$id/present]}, {return: found}], returns: found}
    - {txn: [], with: {then: [{op: put, key: $id, json: 1}, {op: require, key: $id/absent}]}, fails: {code: key_not_found, problem: {key: $id/absent}}}
    - {each: {call: [require, delete]}, transaction: [], function: [{tx.$call: [""], fails: bad_key}, {tx.put: [$id, 1]}], fails: bad_key}
    - *nothing

- rule: a require sees the earlier steps of its key, and no later one
  steps:
    - {transaction: [], function: [{tx.require: [$id/absent]}, {tx.put: [$id/absent, 1]}], fails: *missing}
    - {put: [$id/absent, 1]}
    - fails: *missing
      all:
        - {transaction: [], function: [{tx.delete: [$id/absent]}, {tx.require: [$id/absent]}]}
        - {transaction: [], function: [{tx.delete: [$id/absent]}, {tx.require: [$id/absent]}, {tx.put: [$id/absent, 2]}]}
    - transaction: []
      function:
        - {all: [{tx.require: [$id/absent]}, {tx.delete: [$id/absent]}]}
        - {all: [{tx.insert: [$id/a, 1]}, {tx.require: [$id/a]}, {tx.get: [$id/a], returns: {value: 1}}]}
        - {all: [{tx.put: [$id/b, 1]}, {tx.require: [$id/b]}, {tx.delete: [$id/b]}]}
    - {list: [$id/], returns: [{key: $id/a}]}

- rule: a require does not conflict with an edit of its key, and is decided at the commit
  steps:
    - {put: [$id/depot, {open: true}]}
    - transaction: []
      function: [{tx.require: [$id/depot]}, {patch: [$id/depot, {open: false}]}, {tx.insert: [$id/parcel, 1]}, {return: $run}]
      returns: 1
    - transaction: []
      function: [{tx.require: [$id/depot]}, {delete: [$id/depot]}, {tx.put: [$id, 1]}]
      fails: key_not_found
    - *nothing

- rule: a require is not a write, so its key can still be read and listed
  steps:
    - {put: [$id/a, 1], as: first}
    - transaction: []
      function:
        - {tx.require: [$id/a]}
        - {tx.get: [$id/a], returns: &unchanged {value: 1, version: 1, mod_revision: $first.revision}}
        - {tx.list: [$id/], returns: [*unchanged]}
        - {tx.put: [$id, 1]}
    - {get: [$id/a], returns: *unchanged}
    - {transaction: [], function: [{tx.insert: [$id/b, 1]}, {tx.list: [$id/], refused: earlier writes}], refused: earlier writes}

- rule: a require needs permission to read its key, and no more
  member: []
  steps:
    - {each: {key: [shared/a, secret/a]}, put: [$key, 1]}
    - {http: [POST, /v1/tokens, {name: app, ttl: 1h, rules: [{keys: shared/, right: read}, {keys: own/, right: write}]}], as: created}
    - {open: [], with: {token: $created.token}, as: app}
    - {app.transaction: [], function: [{tx.require: [shared/a]}, {tx.insert: [own/a, 1]}]}
    - {app.transaction: [], function: [{tx.require: [shared/a]}]}
    # The error is the same whether or not the key exists.
    - each: {key: [secret/a, secret/missing]}
      fails: permission_denied
      all:
        - {app.transaction: [], function: [{tx.require: [$key]}]}
        - {app.transaction: [], function: [{tx.require: [$key]}, {tx.put: [own/b, 1]}]}
    - {list: [own/], returns: [{key: own/a}]}

- rule: a job is not acknowledged if an insert of its transaction fails
  steps:
    - {put: [$id/taken, 1]}
    - {enqueue: [$id, 1]}
    - work: [$id]
      background: worker
      function:
        - {job.done: [], function: [{tx.insert: [$id/taken, 2]}], fails: *exists}
        - {job.done: [], function: [{tx.require: [$id/taken]}]}
        - {note: [$job.attempt]}
    - {notes: [], returns: [1], until: true}
    - {http: [GET, /v1/queues/$id], returns: {ready: 0, in_flight: 0}}
