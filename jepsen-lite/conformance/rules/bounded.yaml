# Reads with max_staleness. A member that is alone is never behind, so these rules check what the client asks of it.
# A client sends the parameters in the order consistency, max_staleness, min_revision.

- rule: every kind of read can be bounded, and names the revision of its client's last write
  member: []
  steps:
    - &index {create_index: [$id], with: {prefix: $id/, fields: [{field: /n, type: decimal}]}}
    - each:
        read: &reads
          - {call: get, of: $id/a, result: &item {key: $id/a, value: {n: 1}}}
          - {call: get, of: $id/none, result: null}
          - {call: get_many, of: [$id/a, $id/none], result: [*item, null]}
          - {call: get_bytes, of: $id/a, result: !bytes 7b226e223a317d}
          - {call: list, of: $id/, result: [*item]}
          - {call: count, of: $id/, result: 1}
          - {call: query, of: $id, result: [*item]}
          - {call: query_page, of: $id, result: {items: [*item]}}
      all:
        - {put: [$id/a, {n: 1}], as: put}
        - {proxy: [{match: 'consistency=bounded&max_staleness=250ms&min_revision=$put.revision\b', do: count}], as: bounded}
        - {$read.call: [$read.of], with: {max_staleness: 0.25}, returns: $read.result}
        - {bounded.end: [], returns: !above 0}

- rule: a read without the option stays linearizable, also after a bounded one
  steps:
    - *index
    - {put: [$id/a, {n: 1}]}
    - {each: {read: *reads}, $read.call: [$read.of], with: {max_staleness: 60}, returns: $read.result}
    - {proxy: [{match: consistency=|max_staleness=|min_revision=, do: count}], as: weak}
    - {proxy: [{match: $id, do: count}], as: sent}
    - {each: {read: *reads}, $read.call: [$read.of], returns: $read.result}
    - {sent.count: [], returns: !above 6}
    - {weak.count: [], returns: 0}

- rule: a bounded listing, query or count takes conditions, and continues to its end
  steps:
    - {fill: [$id/, 1100]}
    - *index
    - {proxy: [{match: max_staleness=, do: count}], as: bounded}
    - {each: {read: [{call: list, of: $id/}, {call: query, of: $id}]}, $read.call: [$read.of], with: {max_staleness: 60}, returns: !filled [0, 1099]}
    # Go continues a listing at the revision of its first page, which needs no bound.
    - {bounded.count: [], returns: !above 3, differs: {go-list-revision: {returns: !above 2}}}
    - with: {where: [[/n, ">=", 1098]], max_staleness: 60}
      all:
        - {list: [$id/], returns: !filled [1098, 1099]}
        - {query: [$id], returns: !filled [1098, 1099]}
        - {count: [$id/], returns: 2}

- rule: a bounded read names the highest revision that its client has read, written or watched
  member: []
  steps:
    - {open: [$member], as: another}
    - {put: [$id, 1]}
    - each:
        see:
          - {call: get, args: $id}
          - {call: get, args: $id/none}
          - {call: list, args: $id}
          - {call: count, args: $id}
      all:
        - {another.put: [$id, 2], as: put}
        - {$see.call: [$see.args]}
        - &names-the-put
          all:
            - {proxy: [{match: 'min_revision=$put.revision\b', do: count}], as: named}
            - {get: [$id], with: {max_staleness: 60}}
            - {named.end: [], returns: !above 0}
    # A write that is refused has shown something too.
    - {another.put: [$id, 3], as: put}
    - {put: [$id, 4], with: {if_revision: 0}, fails: precondition_failed}
    - *names-the-put
    - {watch: [], with: {key: $id}, as: watch}
    - {watch.next: []}
    - {another.put: [$id, 5], as: put}
    - {watch.next: [], returns: {revision: $put.revision}}
    - *names-the-put
    # A member that is behind does not lower it.
    - {http: [GET, /v1/status], as: status}
    - proxy: [{match: $id/old, do: respond, status: 403, headers: {Trivet-Cluster: $status.cluster, Trivet-Revision: "1"}, body: &denied {code: forbidden, status: 403, outcome: not_applied}}]
    - {get: [$id/old], fails: forbidden}
    - *names-the-put

- rule: a bounded read takes its revision to another member, and leaves one that is behind
  member: []
  steps:
    - each:
        fault:
          - {match: max_staleness=, do: cut}
          - {match: max_staleness=, do: respond, status: 503, body: {code: not_fresh, status: 503, retryable: true, outcome: not_applied}}
      all:
        - {endpoint: [$member], as: first}
        - {endpoint: [$member], as: second}
        - {open: [$first, $second], as: new}
        - {new.put: [$id, 1], as: put}
        - {first.proxy: [$fault], as: failing}
        - {second.proxy: [{match: 'max_staleness=\w+&min_revision=$put.revision\b', do: count}], as: moved}
        # A client that has chosen the second endpoint must first leave that.
        - {second.proxy: [{match: max_staleness=, do: cut, times: 1}]}
        - {new.get: [$id], with: {max_staleness: 60}, returns: {mod_revision: $put.revision}}
        - {moved.count: [], returns: !above 1}

- rule: the remembered revision starts again on a successor cluster, also for a read that is being retried
  steps:
    # No request may reach the member, whose cluster is neither of these. That includes second attempts, and probes.
    - {proxy: [{match: $id/former, do: respond, status: 403, body: *denied, headers: {Trivet-Cluster: a, Trivet-Revision: "900"}}]}
    - {get: [$id/former], fails: forbidden}
    - proxy:
        - match: min_revision=900\b
          do: respond
          status: 503
          body: {code: not_fresh, status: 503, retryable: true, outcome: not_applied}
          headers: &successor {Trivet-Cluster: b, Trivet-Recovered-From: a, Trivet-Revision: "5"}
      differs: go-revision-of-a-retry
    - {proxy: [{match: min_revision=5\b, do: respond, status: 403, body: *denied, headers: *successor}]}
    - {proxy: [{match: $id/default|^GET /readyz, do: respond, status: 403, body: *denied, headers: *successor}]}
    - {get: [$id], with: {max_staleness: 60}, fails: forbidden, differs: go-revision-of-a-retry}
    - {get: [$id/default], fails: forbidden}
    - {get: [$id], with: {max_staleness: 60}, fails: forbidden}

- rule: bounded reads follow a recovery
  member: []
  steps:
    - {put: [$id, 1]}
    - {recover: []}
    - {get: [$id], with: {max_staleness: 60}, returns: {value: 1}}
    - {put: [$id, 2], may_fail: {code: session_expired, outcome: !match .}}
    - {put: [$id, 3], as: put}
    - *names-the-put

- rule: reads share a batch only with those of the same bound
  steps:
    - {put: [$id/loose, 1]}
    - {proxy: [{match: $id/held, do: hold}], as: held}
    # Go has slots for each bound, and the other clients for all reads together.
    - each: {n: !range [1, 32]}
      all:
        - {get_bytes: [$id/held], background: filler}
        - {get_bytes: [$id/held], with: {max_staleness: 0.5}, background: filler}
        - {get_bytes: [$id/held], with: {max_staleness: 0.25}, background: filler}
    - {held.count: [], returns: !above 0, until: true}
    - &no-slot {get_bytes: [$id/held], with: {timeout: 0.2}, fails: unavailable, differs: {go-context: {fails: timeout}}}
    - {proxy: [{match: max_staleness=500ms.*$id/loose.*$id/loose, do: count}], as: shared}
    - {proxy: [{match: max_staleness=.*$id/default, do: count}], as: weakened}
    - {proxy: [{match: max_staleness=500ms.*$id/tight, do: count}], as: loosened}
    - {proxy: [{match: $id/default.*$id/(loose|tight)|$id/(loose|tight).*$id/default|$id/tight.*$id/loose|$id/loose.*$id/tight, do: count}], as: mixed}
    - each: {n: !range [1, 4]}
      all:
        - {get: [$id/loose], with: {max_staleness: 0.5}, background: loose}
        - {get: [$id/default], background: default}
        - {get: [$id/tight], with: {max_staleness: 0.25}, background: tight}
    - *no-slot
    - {held.end: []}
    - {loose.wait: [], returns: {value: 1}}
    - {all: [{default.wait: []}, {tight.wait: []}], returns: null}
    - {shared.count: [], returns: !above 0, until: true}
    - {all: [{weakened.count: []}, {loosened.count: []}, {mixed.count: []}], returns: 0}

- rule: a bound must be a positive duration, and nothing is sent otherwise
  steps:
    - {proxy: [{match: $id, do: count}], as: sent}
    - {each: {read: *reads, bound: [0, -1]}, $read.call: [$read.of], with: {max_staleness: $bound}, refused: max_staleness}
    - {each: {read: *reads, bound: [.nan, .inf]}, $read.call: [$read.of], with: {max_staleness: $bound}, refused: max_staleness, differs: go-types}
    - {put: [$id, 1], with: {max_staleness: 1}, refused: max_staleness, differs: go-types}
    - {sent.count: [], returns: 0}

- rule: a bound without a value makes a linearizable read
  differs: go-types
  steps:
    - *index
    - {put: [$id/a, {n: 1}]}
    - {proxy: [{match: max_staleness=, do: count}], as: bounded}
    - {each: {read: *reads, bound: [null, !undefined ""]}, $read.call: [$read.of], with: {max_staleness: $bound}, returns: $read.result}
    - {bounded.count: [], returns: 0}

- rule: the reads of a transaction refuse a bound
  steps:
    - *index
    - {proxy: [{match: max_staleness=, do: count}], as: bounded}
    - each: {read: [{call: get, of: $id/a}, {call: get_many, of: [$id/a]}, {call: query, of: $id}, {call: query_page, of: $id}]}
      transaction: []
      function: [{tx.$read.call: [$read.of], with: {max_staleness: 60}, refused: max_staleness}, {throw: refused}]
      fails: {}
      differs: go-types
    - transaction: []
      function: [{tx.list: [$id/], with: {max_staleness: 60}, refused: max_staleness}, {throw: refused}]
      fails: {}
      differs: go-bounded-listing-in-a-transaction
    - {bounded.count: [], returns: 0}

- rule: a transaction does not reuse what a bounded read has returned
  steps:
    - {put: [$id, 1]}
    - {get: [$id], with: {max_staleness: 60}, returns: {value: 1}}
    - {open: [$member], as: another}
    - {another.put: [$id, 2]}
    - {proxy: [{match: max_staleness=, do: count}], as: bounded}
    - {transaction: [], function: [{tx.get: [$id], returns: {value: 2}}]}
    - {bounded.count: [], returns: 0}
