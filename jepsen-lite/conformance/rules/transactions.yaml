# Within a function, a call without `tx.` is a concurrent one of another caller, unless it has the option `within`.

- rule: the writes of a transaction commit at one revision, and it returns the result of its function
  steps:
    - {put: [$id/deleted, 1]}
    - {put: [$id/patched, {a: 1, b: 2}]}
    - {enqueue: [$id, canceled], with: {unique: old}}
    - transaction: []
      function:
        - {tx.put: [$id/put, !bytes ff], with: {ttl: 3600}}
        - {tx.patch: [$id/patched, {b: null}]}
        - {tx.delete: [$id/deleted]}
        - {tx.add: [$id/added, 5], with: {max: 5}}
        - {tx.enqueue: [$id, new], with: {delay: 3600}}
        - {tx.cancel_job: [$id], with: {unique: old}}
        - {get: [$id/put], returns: null}
        - {return: {answer: 42}}
      returns: {answer: 42}
    - {get: [$id/put], as: put}
    - list: [$id/]
      returns:
        - {value: 5, mod_revision: $put.mod_revision}
        - {value: !exactly {a: 1}, mod_revision: $put.mod_revision}
        - {value: !bytes ff}
    - {http: [GET, /v1/queues/$id], returns: {ready: 0, delayed: 1}}

- rule: other operations apply in the order of the calls
  steps:
    - transaction: []
      function:
        - {tx.ops: [[{op: delete_job, queue: $id, unique: u}, {op: enqueue, queue: $id, json: 1}]]}
        - {tx.enqueue: [$id, 2], with: {unique: u}}
        - {tx.enqueue: [$id, 3]}
        - {tx.ops: [[{op: enqueue, queue: $id, json: 4}]]}
        - {tx.enqueue: [$id, 5]}
        - {tx.ops: [[{op: enqueue, queue: $id, json: 6}]]}
    - http: [POST, "/v1/queues/$id/receive?values=json", {limit: 10}]
      returns: {jobs: [{json: 1}, {json: 2}, {json: 3}, {json: 4}, {json: 5}, {json: 6}]}

- rule: a get sees the earlier put or delete of its transaction
  steps:
    - {put: [$id/a, 1]}
    - transaction: []
      function:
        - {tx.delete: [$id/a]}
        - {tx.get: [$id/a], returns: null}
        - {tx.put: [$id/a, {n: 2}]}
        - {tx.get: [$id/a], returns: {value: {n: 2}, version: 0, mod_revision: 0}}
        - {tx.put: [$id/b, 1]}
        - {tx.delete: [$id/b]}
    - {list: [$id/], returns: [{key: $id/a, value: {n: 2}, version: 2}]}

- rule: a put that keeps its TTL keeps that of an earlier put of its transaction
  steps:
    - {transaction: [], function: [{tx.put: [$id, 1], with: {ttl: 3600}}, {tx.put: [$id, 2], with: {keep_ttl: true}}]}
    - {http: [GET, "/v1/kv/$id?values=json"], returns: {json: 2, lease: !above 0}}

- rule: a function runs again if anything that it has read has changed
  steps:
    - &index {create_index: [$id], with: {prefix: $id/, fields: [{field: /n, type: decimal}]}}
    - each:
        read: [{call: get, of: $id/a}, {call: list, of: $id/}, {call: query, of: $id}, {call: query_page, of: $id}]
        change: [create, replace, delete]
      all:
        - {when: {change: create}, delete: [$id/a]}
        - {when: {change: !match replace|delete}, put: [$id/a, {n: 0}]}
        - transaction: []
          function:
            - {tx.$read.call: [$read.of]}
            - {when: {run: 1, change: !match create|replace}, put: [$id/a, {n: 1}]}
            - {when: {run: 1, change: delete}, delete: [$id/a]}
            - {tx.add: [$id, 1]}
            - {return: $run}
          returns: 2
    - {get: [$id], returns: {value: 12}}

- rule: a function runs once if only other keys have changed
  steps:
    - {fill: [$id/, 4]}
    - *index
    - transaction: []
      function:
        - {tx.get: [$id/+0000]}
        - {tx.query: [$id], with: {equal: [1]}}
        - {tx.list: [$id/], with: {limit: 2}}
        - {put: [$id/+0003, {n: 30}]}
        - {put: [$id, 5]}
        - {tx.get: [$id/missing], returns: null}
        - {put: [$id/missing, {n: 40}]}
        - {delete: [$id/missing]}
        - {tx.add: [$id, 1]}
        - {return: $run}
      returns: 1
    - {get: [$id], returns: {value: 6}}

- rule: a transaction depends on every page of a listing
  steps:
    - {fill: [$id/, 1100]}
    - transaction: []
      function: [{tx.list: [$id/]}, {when: {run: 1}, delete: [$id/+1099]}, {tx.put: [$id, 1]}, {return: $run}]
      returns: 2

- rule: a repeated get returns the same item
  steps:
    - {put: [$id, 1]}
    - transaction: []
      function: [{tx.get: [$id], returns: {value: $run}}, {when: {run: 1}, put: [$id, 2]}, {tx.get: [$id], returns: {value: $run}}, {tx.delete: [$id]}]
    - {get: [$id], returns: null}

- rule: a result or an error counts only if the reads behind it were consistent
  steps:
    - each: {ending: [returns, throws]}
      transaction: []
      function:
        - {tx.get: [$id/a]}
        - {when: {run: 1}, txn: [], with: {then: [{op: add, key: $id/a, delta: 1}, {op: add, key: $id/b, delta: 1}]}}
        - {tx.get: [$id/b]}
        - {when: {run: 1, ending: throws}, throw: a state that never existed}
        - {return: $run}
      returns: 2

- rule: a function that throws writes nothing
  steps:
    - transaction: []
      function: [{tx.get: [$id/a]}, {tx.get: [$id/b]}, {tx.put: [$id, 1]}, {throw: run $run}]
      fails: {code: thrown, message: run 1}
    - &nothing {get: [$id], returns: null}

- rule: a read that cannot see an earlier write is refused, and prevents the commit
  steps:
    - *index
    - each: {read: [{call: list, of: $id/}, {call: query, of: $id}, {call: query_page, of: $id}]}
      transaction: []
      function: [{tx.put: [$id, 1]}, {tx.put: [$id/a, {n: 1}]}, {tx.$read.call: [$read.of], refused: earlier writes}]
      refused: earlier writes
    - each: {write: [{call: add, of: 1}, {call: patch, of: {n: 1}}]}
      transaction: []
      function: [{tx.put: [$id, 1]}, {tx.$write.call: [$id/a, $write.of]}, {tx.list: [$id/], refused: earlier writes}]
      refused: earlier writes
    - transaction: []
      function: [{tx.put: [$id, 1]}, {tx.ops: [[{op: delete, prefix: $id/}]]}, {tx.get: [$id/a], refused: until the commit}]
      refused: until the commit
    - *nothing
    - {transaction: [], function: [{tx.put: [$id, 1]}, {tx.list: [$id/], returns: []}, {tx.query: [$id], returns: []}]}

- rule: a write to a queue prevents only a later listing of that queue
  steps:
    - {transaction: [], function: [{tx.enqueue: [$id, 1]}, {tx.cancel_job: [$id], with: {unique: u}}, {tx.list: [$id/], returns: []}]}
    - {transaction: [], function: [{tx.enqueue: [$id, 1]}, {tx.list: [queues/$id/], refused: earlier writes}], refused: earlier writes}

- rule: a failed read prevents the commit, even if the function goes on
  steps:
    - {proxy: [{match: $id/secret, do: respond, status: 403, body: {code: permission_denied, status: 403, outcome: not_applied}}]}
    - each: {call: [get, list, query, query_page]}
      transaction: []
      function: [{tx.$call: [$id/secret], fails: permission_denied}, {tx.put: [$id, 1]}]
      fails: permission_denied
    - {each: {key: ["", !repeat [k, 5000]]}, transaction: [], function: [{tx.get: [$key], fails: bad_key}, {tx.put: [$id, 1]}], fails: bad_key}
    - *nothing

- rule: a refused write prevents the commit, even if the function goes on
  steps:
    - {transaction: [], function: [{tx.put: ["", 1], fails: bad_key}, {tx.put: [$id, 1]}], fails: bad_key}
    - {transaction: [], function: [{tx.put: [$id, 1]}, {tx.add: [$id/n, 1], with: {max: 0}}], fails: out_of_bounds}
    - transaction: []
      function: [{each: {i: !range [1, 512]}, tx.put: [$id/$i, 1]}, {tx.put: [$id, 1], fails: too_large}]
      fails: too_large
    - {list: [$id], returns: []}

- rule: a function must not write through the client what it has read through its tx
  differs: go-outside-writes
  steps:
    - *index
    - {put: [$id/a, {n: 1}]}
    - each: {read: [{call: get, of: $id/a}, {call: get_many, of: [$id/a]}, {call: list, of: $id/}, {call: query, of: $id}]}
      transaction: []
      function:
        - {tx.$read.call: [$read.of]}
        - with: {within: $tx}
          refused: &outside 'has read .$id/a. through its tx'
          all:
            - {put: [$id/a, {n: 2}]}
            - {patch: [$id/a, {n: 2}]}
            - {add: [$id/a, 1]}
            - {add: [$id/a, 1], with: {field: /n}}
            - {delete: [$id/a]}
            - {txn: [], with: {then: [{op: delete, prefix: $id/a}]}}
            - {request: [DELETE, /v1/kv/$id%2Fa]}
            - {request: [POST, /v1/txn], with: {body: {then: [{op: delete, key: $id/a}]}}}
            - {update: [$id/a], function: [{return: {n: 2}}]}
        - {tx.put: [$id, 1]}
      refused: *outside
    - transaction: []
      function: [{tx.list: [$id/]}, {put: [$id/new, {n: 1}], with: {within: $tx}, refused: $id/new}]
      refused: $id/new
    - {list: [$id], returns: [{key: $id/a, version: 1}]}

- rule: a function may write anything else through the client
  differs: go-outside-writes
  steps:
    - *index
    - transaction: []
      function:
        - {put: [$id/a, {n: 1}], with: {within: $tx, ttl: 600}}
        - {tx.get: [$id/a]}
        - {tx.query: [$id], with: {equal: [1]}}
        - with: {within: $tx}
          all:
            - {put: [$id/ab, {n: 2}]}
            - {touch: [$id/a]}
            - {txn: [], with: {then: [{op: touch, key: $id/a}]}}
            - {request: [POST, "/v1/kv/$id/a?touch=true"]}
        - {tx.put: [$id, 1]}
        - {value: [$tx], as: ended}
        - {return: $run}
      returns: 1
    - {put: [$id/a, {n: 3}], with: {within: $ended}}
    # Another client may belong to another cluster.
    - {open: [], as: other}
    - {transaction: [], function: [{tx.get: [$id/a]}, {other.delete: [$id/a], with: {within: $tx}}]}

- rule: the calls of a transaction check their arguments as the client's do
  steps:
    - {put: [$id/a, 1], as: first}
    - transaction: []
      function: [{tx.list: [$id/], with: {revision: $first.revision}, refused: revision}, {tx.put: [$id, 1]}]
      refused: revision
    - each: {call: [put, insert, add], ttl: [0, -1]}
      transaction: []
      function: [{tx.$call: [$id, 1], with: {ttl: $ttl}, refused: ttl}]
      refused: ttl
    - differs: go-types
      transaction: []
      function:
        - {each: {delta: [null, !undefined "", .nan, 1.5]}, tx.add: [$id, $delta], refused: delta}
        - {each: {bound: [null, .nan, 1.5]}, tx.add: [$id, 1], with: {max: $bound}, refused: max}
        - {tx.put: [$id, 1], with: {ttl: .nan}, refused: ttl}
        - {tx.put: [$id, 1], with: {expires_at: 1900000000}, refused: expires_at}
        - {tx.patch: [$id, null], refused: patch}
        - {tx.enqueue: [$id, 1], with: {delay: .nan}, refused: delay}
        - {tx.enqueue: [$id, 1], with: {unique: null}, refused: unique}
        - {tx.list: [$id], with: {limit: .nan}, refused: limit}
      refused: delta
    - each: {bad: [{value: .nan, options: {}, error: json}, {value: 1, options: {if_revision: 0}, error: if_revision}]}
      differs: go-types
      transaction: []
      function: [{tx.put: [$id, 1]}, {tx.put: [$id/b, $bad.value], with: $bad.options, refused: $bad.error}]
      refused: $bad.error
    - *nothing

- rule: the error of a commit names the key or the queue of the write that has failed
  steps:
    - transaction: []
      function: [{tx.put: [$id, 1]}, {tx.add: [$id/stock, -1], with: {min: 0}}]
      fails: {code: out_of_bounds, message: !match 'out_of_bounds: key "$id/stock": '}
    - transaction: []
      function: [{tx.put: [$id, 1]}, {tx.patch: [$id/missing, {a: 1}]}]
      fails: {code: key_not_found, message: !match 'key_not_found: key "$id/missing": '}
    - transaction: []
      function: [{tx.enqueue: [$id, 1], with: {replace: true}}]
      refused: 'queue "$id": .*replace'
    # The member refuses this one while it decodes the commit. Go refuses the put itself.
    - transaction: []
      function: [{tx.put: [$id, 1]}, {tx.put: [$id/lasting, 1], with: {ttl: 900000000}, may_fail: bad_request}]
      refused: 'key "$id/lasting": .*ttl|invalid TTL'

- rule: the write that has failed is found without reading the text of the error
  steps:
    - proxy: [{match: $id/second, do: respond, status: 403, body: {code: permission_denied, status: 403, outcome: not_applied, operation: "then[1]", detail: denied}}]
    - transaction: []
      function: [{tx.put: [$id/first, 1]}, {tx.ops: [[{op: put, key: $id/second, json: 1}]]}]
      fails: {code: permission_denied, message: !match 'key "$id/second": denied'}

- rule: a tx ends with its function
  steps:
    - {transaction: [], function: [{value: [$tx], as: ended}]}
    - all: [{ended.put: [$id, 1]}, {ended.get: [$id]}, {ended.list: [$id]}]
      fails: {message: !match after its function}

- rule: a transaction is guarded, even if it only reads
  steps:
    - {lock: [$id], with: {ttl: 600}, as: lock}
    - {transaction: [], with: {guard: $lock}, function: [{tx.add: [$id/n, 1]}]}
    - {lock.release: []}
    - all: [{transaction: [], function: [{tx.put: [$id, 1]}]}, {transaction: [], function: [{tx.get: [$id]}]}]
      with: {guard: $lock}
      fails: guard_failed
    - *nothing

- rule: a commit whose response is lost is applied once, and its function does not run again
  steps:
    - transaction: []
      function: [{tx.get: [$id]}, {tx.put: [$id, $run]}, {proxy: [{match: $id|txn, do: lose, times: 2}]}, {return: $run}]
      returns: 1
    - {get: [$id], returns: {value: 1, version: 1}}

- rule: a commit that times out has an unknown outcome
  steps:
    # The client's own timeout outlasts the rule, so only that of the transaction can end it.
    - &patient {open: [], with: {timeout: 60}, as: client}
    - {put: [$id, 0]}
    - transaction: []
      with: {timeout: 2}
      function: [{note: [$run]}, {tx.put: [$id, 1]}, {proxy: [{do: hold}]}]
      fails: {code: unavailable, outcome: unknown}
      differs: {go-context: {fails: {code: timeout, outcome: unknown}}}
    - {notes: [], returns: [1]}

- rule: a read that times out ends the transaction, which writes nothing
  steps:
    - *patient
    - {proxy: [{match: $id/slow, do: hold}]}
    - transaction: []
      with: {timeout: 2}
      function:
        - {note: [$run]}
        - {tx.get: [$id/slow], fails: unavailable, differs: {go-context: {fails: timeout}}}
        - {tx.put: [$id, 1], may_fail: unavailable}
      fails: unavailable
      differs: {go-context: {fails: timeout}}
    - {notes: [], returns: [1]}
    - *nothing

- rule: an outage during a read is reported with its cause, even after a conflict
  steps:
    - *patient
    - proxy: [{match: $id/down, do: respond, status: 503, body: {code: no_leader, status: 503, outcome: not_applied, retryable: true, detail: an election}}]
    - each: {outage: [1, 2]}
      transaction: []
      with: {timeout: 4}
      function:
        - when: {run: $outage}
          tx.get: [$id/down]
          fails: &outage {code: !match unavailable|timeout, message: !match an election}
        - {when: {run: 1, outage: 2}, all: [{tx.get: [$id/hot]}, {add: [$id/hot, 1]}, {tx.put: [$id, 1]}]}
      fails: *outage
    - *nothing

- rule: a function that outlasts the timeout is named as the cause, and no commit is sent
  steps:
    - {proxy: [{match: $id/slow, do: hold}]}
    - transaction: []
      with: {timeout: 1}
      function: [{tx.put: [$id, 1]}, {get: [$id/slow], with: {timeout: 2}, fails: {code: !match timeout|unavailable}}]
      fails: &slow {code: timeout, message: !match function.* used up}
    - *nothing

- rule: a function that hangs ends with the timeout
  differs: blocking-functions
  steps:
    - transaction: []
      with: {timeout: 1}
      function: [{tx.put: [$id, 1]}, {notes: [], returns: [ended], until: true}, {tx.put: [$id, 2], fails: *slow}, {note: [late]}]
      fails: *slow
    - {note: [ended]}
    - {notes: [], returns: [ended, late], until: true}
    - *nothing

- rule: conflicts end with the timeout
  steps:
    - *patient
    - transaction: []
      with: {timeout: 1}
      # The time can also run out during the read or the commit.
      function: [{tx.get: [$id/hot], may_fail: &late {code: !match timeout|unavailable|precondition_failed}}, {add: [$id/hot, 1]}, {tx.put: [$id, 1], may_fail: *late}]
      fails: {code: !match timeout|unavailable|precondition_failed, outcome: !match .}
      differs: {go-context: {fails: {code: timeout, outcome: !match .}}}
    - *nothing

- rule: concurrent transactions that share only a query all end, and one of them books
  steps:
    - *index
    - each: {caller: !range [1, 30]}
      concurrently: true
      transaction: []
      function:
        - {tx.query_page: [$id], with: {equal: [7], count: true}, as: page}
        - {when: {page.count: 0}, tx.put: [$id/$caller, {n: 7}]}
    - {query_page: [$id], with: {count: true}, returns: {count: 1}}

- rule: concurrent transactions that share only a listing take turns
  steps:
    - each: {caller: !range [1, 30]}
      concurrently: true
      transaction: []
      function: [{note: [$run]}, {tx.list: [$id/]}, {tx.put: [$id/$caller, 1]}]
    - {list: [$id/], returns: !length [30]}
    - {notes: [], returns: !length [!between [30, 90]]}

- rule: a job ends with the commit of a transaction
  steps:
    - {enqueue: [$id, 1]}
    - work: [$id]
      background: worker
      function:
        - job.done: []
          function: [{tx.get: [$id]}, {when: {run: 1}, put: [$id, 0]}, {tx.put: [$id, $run]}, {return: $run}]
          returns: 2
        - {job.done: [], function: [{tx.put: [$id, 0]}], fails: job_lost}
        - {note: [$job.attempt]}
    - {notes: [], returns: [1], until: true}
    - {get: [$id], returns: {value: 2}}
    - {http: [GET, /v1/queues/$id], returns: {ready: 0, in_flight: 0}}
