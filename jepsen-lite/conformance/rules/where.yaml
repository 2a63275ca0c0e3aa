- rule: every operator selects the same documents in a listing, as a filter of a query, and on a field of the index
  steps:
    - {put: [$id/a, {n: 1, name: ann, labels: [red, 1], done: true, note: null}]}
    - {put: [$id/b, {n: 2, name: anna, labels: [blue], done: false, note: x}]}
    - {put: [$id/c, {n: 10, name: "b&c=+ é", labels: red, to: {city: oslo}}]}
    - each: {field: [{field: /n, type: decimal}, {field: /name, type: text}, {field: /other, type: text, default: none}]}
      all:
        - {create_index: [$id], with: {prefix: $id/, fields: [$field]}}
        - each:
            case:
              - {where: [[/n, "==", 2]], items: [&b {key: $id/b}]}
              - {where: [[/n, "!=", 2]], items: [&a {key: $id/a}, &c {key: $id/c}]}
              - {where: [[/n, "<", 2]], items: [*a]}
              - {where: [[/n, "<=", 2]], items: [*a, *b]}
              - {where: [[/n, ">", 2]], items: [*c]}
              - {where: [[/n, ">=", 1.5]], items: [*b, *c]}
              - {where: [[/n, in, [10, 1, 7]]], items: [*a, *c]}
              - {where: [[/n, in, []]], items: []}
              - {where: [[/name, prefix, ann]], items: [*a, *b]}
              - {where: [[/name, "==", "b&c=+ é"]], items: [*c]}
              - {where: [[/labels, contains, red]], items: [*a]}
              - {where: [[/labels, contains, "1"]], items: []}
              - {where: [[/done, "==", false]], items: [*b]}
              - {where: [[/note, is_null]], items: [*a, *c]}
              - {where: [[/note, is_not_null]], items: [*b]}
              - {where: [[/to/city, "==", oslo]], items: [*c]}
              - {where: [[/n, ">", 1], [/name, prefix, a]], items: [*b]}
              - {where: [[/n, ">", 2], [/n, "<", 2]], items: []}
              - {where: [], items: [*a, *b, *c]}
          all:
            - {list: [$id/], with: {where: $case.where}, returns: $case.items}
            - {query: [$id], with: {where: $case.where}, returns: $case.items}
        - {http: [DELETE, /v1/indexes/$id]}

- rule: a field that is missing or has another type is not unequal
  steps:
    - {put: [$id/a, {n: 1, status: paid}]}
    - {put: [$id/b, {n: 2, status: new}]}
    - {put: [$id/c, {n: 3, status: 7}]}
    - {put: [$id/d, {n: 4, status: null}]}
    - {put: [$id/e, {n: 5}]}
    - &index {create_index: [$id], with: {prefix: $id/, fields: [{field: /n, type: decimal}]}}
    - each: &reads {read: [{call: list, of: $id/}, {call: query, of: $id}]}
      all:
        - {$read.call: [$read.of], with: {where: [[/status, "!=", paid]]}, returns: [*b]}
        - {$read.call: [$read.of], with: {where: [[/stauts, "!=", paid]]}, returns: []}

- rule: a value that is not a document meets no condition
  steps:
    - {put: [$id/a, !bytes ff]}
    - {put: [$id/b, {}]}
    - {list: [$id/], with: {where: [[/n, is_null]]}, returns: [*b]}
    - {each: {condition: [[/n, is_not_null], [/n, "!=", 1]]}, list: [$id/], with: {where: [$condition]}, returns: []}

- rule: a time value is compared as an instant, and a string as text
  steps:
    # As text, these are in the order b, a, c. As instants, a is an hour before b.
    - {put: [$id/a, {n: 1, due: "2030-05-01T12:00:00+03:00", calls: ["2030-05-01T12:00:00+03:00"]}]}
    - {put: [$id/b, {n: 2, due: "2030-05-01T10:00:00Z"}]}
    - {put: [$id/c, {n: 3, due: soon}]}
    - *index
    - each:
        read: [{call: list, of: $id/}, {call: query, of: $id}]
        case:
          - {is: [/due, "<", &ten !time "2030-05-01T10:00:00Z"], items: [*a]}
          - {is: [/due, ">=", *ten], items: [*b]}
          - {is: [/due, "!=", *ten], items: [*a]}
          - {is: [/due, in, [&nine !time "2030-05-01T09:00:00Z", *ten]], items: [*a, *b]}
          - {is: [/calls, contains, *nine], items: [*a]}
          - {is: [/due, ">", "2030-05-01T10:00:00Z"], items: [*a, *c]}
      $read.call: [$read.of]
      with: {where: [$case.is]}
      returns: $case.items

- rule: a time value is never compared with a text field of an index
  steps:
    - {put: [$id/a, {customer: ann, status: paid, created: "2030-05-01T10:00:00Z"}]}
    - create_index: [$id]
      with: {prefix: $id/, fields: [{field: /customer, type: text}, {field: /status, type: text}, {field: /created, type: time}]}
    - each:
        call: [query, query_page]
        options:
          - {where: [[/customer, "==", ann], [/status, ">=", *ten]]}
          - {where: [[/status, "!=", *ten]]}
          - {where: [[/customer, in, [*ten]]]}
          - {equal: [*ten]}
          - {equal: [ann, *ten]}
          - {equal: [ann], in: [*ten]}
          - {equal: [ann], start: *ten}
          - {equal: [ann], start_after: *ten}
          - {equal: [ann], end: *ten}
          - {in: [ann], end_at: *ten}
      $call: [$id]
      with: $options
      refused: time
    - each:
        options:
          - {where: [[/customer, "==", ann], [/status, "==", paid], [/created, ">=", *ten]]}
          - {where: [[/customer, "==", ann], [/created, ">", *nine]]}
          - {where: [[/created, "==", "2030-05-01T13:00:00+03:00"]]}
          - {equal: [ann, paid, *ten]}
          - {equal: [ann, paid], in: [*nine, *ten]}
          - {equal: [ann, paid], start_after: *nine, end_at: *ten}
          - {equal: [ann], in: [new, paid], start: *ten}
      query: [$id]
      with: $options
      returns: [*a]
    - {query: [$id], with: {where: [[/customer, "==", ann], [/created, ">=", !time "2099-01-01T00:00:00Z"]]}, returns: []}

- rule: a client refuses a condition that has no clear meaning, and sends nothing
  steps:
    - {proxy: [{match: $id, do: count}], as: sent}
    - each:
        call: [list, query, query_page]
        bad:
          - {is: [/n, "==", null], error: "null|none|nil"}
          - {is: [/n, "!=", null], error: "null|none|nil"}
          - {is: [/n, in, [1, null]], error: "null|none|nil"}
          - {is: [/n, in, [*ten, soon]], error: time}
          - {is: [/n, like, a], error: like}
          - {is: [/n, "=", 1], error: operator}
      $call: [$id]
      with: {where: [[/a, is_null], $bad.is]}
      refused: $bad.error
    - each: {call: [list, query, query_page], operand: [!undefined ""]}
      $call: [$id]
      with: {where: [[/n, "==", $operand]]}
      refused: undefined
    - each: {call: [list, query, query_page], where: [null, !undefined "", {/n: 1}, [/n, "==", 1]]}
      differs: go-types
      $call: [$id]
      with: {where: $where}
      refused: where|condition
    - {sent.count: [], returns: 0}

- rule: an operand that does not fit its operator or its index is refused
  steps:
    - *index
    - each:
        read: [{call: list, of: $id/}, {call: query, of: $id}]
        condition:
          - [/a, "=="]
          - [/a, "==", {op: "!="}]
          - [/a, "==", [1]]
          - [/a, "<", .nan]
          - [/a, is_null, false]
          - [/a, in, 1]
          - [/a, in, [[1]]]
          - [/a, in, !range [0, 1000]]
          - [/a, prefix, 1]
          - [/a, prefix, *ten]
          - [/a, contains, [1]]
          - [a, "==", 1]
      $read.call: [$read.of]
      with: {where: [$condition]}
      fails: &invalid {code: !match "^(TypeError|ValueError|bad_request|too_large)$"}
    - {query: [$id], with: {where: [[/n, "==", one]]}, refused: /n}
    - {query: [$id], with: {where: [[/n, "==", 1]], equal: [1]}, refused: where}
    - each: *reads
      all:
        - {$read.call: [$read.of], with: {where: [&any [/a, is_null], *any, *any, *any, *any, *any, *any, *any, *any, *any, *any, *any]}, returns: []}
        - {$read.call: [$read.of], with: {where: [*any, *any, *any, *any, *any, *any, *any, *any, *any, *any, *any, *any, *any]}, fails: *invalid}

- rule: a filter keeps the order, the limit and the cursor of its read
  steps:
    - {fill: [$id/, 1100]}
    - {put: [$id, 1], as: before}
    - *index
    - each: *reads
      with: {where: &filter [[/n, "!=", 0], [/other, is_null]]}
      all:
        - {$read.call: [$read.of], returns: !filled [1, 1099]}
        - {$read.call: [$read.of], with: {limit: 1001}, returns: !filled [1, 1001]}
        - {$read.call: [$read.of], with: {reverse: true}, returns: !filled [1099, 1]}
    - {list: [$id/], with: {where: *filter, after: $id/+0049}, returns: !filled [50, 1099]}
    - {query_page: [$id], with: {where: *filter}, returns: {items: !filled [1, 1000]}, as: page}
    - {query_page: [$id], with: {where: *filter, after: $page.next}, returns: {items: !filled [1001, 1099], next: null}}
    - {put: [$id/+1099, {n: 0}]}
    - {list: [$id/], with: {where: *filter, revision: $before.revision}, returns: !filled [1, 1099]}

- rule: a read continues after the pages that the member returns empty
  steps:
    - {each: {n: !range [10, 29]}, http: [PUT, /v1/kv/$id/$n, {n: $n, m: $n, pad: !repeat [x, 500000]}]}
    - {each: {n: [30, 31, 32]}, put: [$id/$n, {n: $n, m: $n}]}
    - *index
    - {http: [POST, /v1/indexes/$id/query, {where: [{field: /m, op: ">=", json: 30}]}], returns: {items: [], next: !match .., examined: !between [1, 10]}}
    - each: *reads
      all:
        - {$read.call: [$read.of], with: {where: [[/m, ">=", 30]], limit: 2}, returns: [{key: $id/30}, {key: $id/31}]}
        - {$read.call: [$read.of], with: {where: [[/m, in, [10, 31]]], reverse: true}, returns: [{key: $id/31}, {key: $id/10}]}
    - {query_page: [$id], with: {where: &few [[/m, in, [10, 30, 32]]], limit: 2, count: true}, returns: {items: [{key: $id/10}, {key: $id/30}], count: 3}, as: page}
    - {query_page: [$id], with: {where: *few, after: $page.next}, returns: {items: [{key: $id/32}], next: null}}
    - {query_page: [$id], with: {where: [[/m, "<", 0]]}, returns: {items: [], next: null}}
    # A page also ends once it has 4 MiB.
    - {query_page: [$id], with: {where: [[/m, ">", 0]]}, returns: {items: !length [!between [8, 18]], next: !match ..}}

- rule: a count of a prefix covers all its keys, or all that meet the conditions
  steps:
    - {fill: [$id/, 1100]}
    - {put: [$id/bytes, !bytes ff]}
    - {put: [$id-outside, {n: 1050}]}
    - {count: [$id/], returns: 1101}
    - {count: [$id/], with: {where: []}, returns: 1101}
    - {count: [$id/], with: {where: [[/n, ">", 0]]}, returns: 1099}
    - {count: [$id/], with: {where: [[/n, ">=", 1000], [/n, "!=", 1001]]}, returns: 99}
    - {count: [$id/], with: {where: [[/n, "<", 0]]}, returns: 0}
    - {count: [$id/none/], returns: 0}
    - {count: [$id/], with: {where: [[/n, like, a]]}, refused: like}
    - {each: {where: [null, !undefined ""]}, count: [$id/], with: {where: $where}, refused: where, differs: go-types}

- rule: a count covers all the matches of a filter, and does not share a request
  steps:
    - {fill: [$id/, 1100]}
    - *index
    - {proxy: [{match: POST /v1/batch.*/other, do: count}], as: batched}
    - each: {n: !range [1, 8]}
      concurrently: true
      query_page: [$id]
      with: {where: *filter, count: true, limit: 2}
      returns: {items: !filled [1, 2], count: 1099}
    - {batched.count: [], returns: 0}
    - {query_page: [$id], with: {where: [[/n, ">=", 1000]], count: true, limit: 1}, returns: {items: !filled [1000, 1000], count: 100}}
    - {query_page: [$id], with: {where: [[/other, is_not_null]], count: true}, returns: {items: [], count: 0}}

- rule: an offset works with conditions that narrow, and refuses a filter
  steps:
    - {fill: [$id/, 5]}
    - *index
    - {query: [$id], with: {where: [[/n, ">", 0]], offset: 2}, returns: !filled [3, 4]}
    - {each: {call: [query, query_page]}, $call: [$id], with: {where: *filter, offset: 2}, refused: offset}

- rule: a transaction refuses a filter, whatever the data
  steps:
    - *index
    - each: {read: [{call: list, of: $id/}, {call: query, of: $id}, {call: query_page, of: $id}]}
      transaction: []
      function: [{tx.$read.call: [$read.of], with: {where: [[/n, "==", 1], [/other, is_null]]}, refused: &filtered filter|where}, {tx.put: [$id, 1]}]
      refused: *filtered
    - {get: [$id], returns: null}

- rule: a transaction depends on the documents that its conditions narrow to
  steps:
    - *index
    - each: {case: [{n: 9, runs: 1}, {n: 2, runs: 2}]}
      transaction: []
      function:
        - {tx.query: [$id], with: {where: [[/n, ">", 1], [/n, "<", 5]]}}
        - {when: {run: 1}, put: [$id/$case.n, {n: $case.n}]}
        - {tx.put: [$id, 1]}
        - {return: $run}
      returns: $case.runs
