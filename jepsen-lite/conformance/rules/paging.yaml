- rule: a listing continues across pages
  steps:
    - {fill: [$id/, 1100]}
    - {list: [$id/], returns: !filled [0, 1099]}
    - {list: [$id/], with: {reverse: true, limit: 1001}, returns: !filled [1099, 99]}
    - {list: [$id/], with: {after: $id/+0049}, returns: !filled [50, 1099]}
    - {list: [$id/], with: {after: $id/+0002, reverse: true}, returns: !filled [1, 0]}
    - {list: [$id/], with: {after: "", limit: 1000}, returns: !filled [0, 999]}
    - {list: [$id/], with: {after: "", reverse: true, limit: 1}, returns: !filled [1099, 1099]}
    - {list: [$id/none], returns: []}

- rule: a query continues across pages
  steps:
    - {fill: [$id/, 1100]}
    - &index {create_index: [$id], with: {prefix: $id/, fields: [{field: /n, type: decimal}]}}
    - {query: [$id], with: {start: 5, limit: 1050}, returns: !filled [5, 1054]}
    - {query: [$id], with: {start_after: 5, end_at: 7}, returns: !filled [6, 7]}
    - {query: [$id], with: {end: 0}, returns: []}
    - {query: [$id], with: {in: []}, returns: []}
    - {query: [$id], with: {reverse: true}, returns: !filled [1099, 0]}
    - {query: [$id], with: {offset: 50}, returns: !filled [50, 1099]}
    - {query_page: [$id], with: {count: true}, returns: {items: !filled [0, 999], count: 1100}, as: page}
    - {query_page: [$id], with: {after: $page.next}, returns: {items: !filled [1000, 1099], next: null}}
    - {query_page: [$id], with: {limit: 20000}, returns: {items: !filled [0, 1099]}}

- rule: a limit of zero returns no documents, and a negative one is refused
  steps:
    - {fill: [$id/, 2]}
    - *index
    - {http: [POST, /v1/indexes/$id/query, {limit: 0}], refused: limit}
    - {query_page: [$id], with: {limit: 0}, refused: limit, differs: {go-zero-limit: {returns: {items: !filled [0, 1]}}}}
    - {query_page: [$id], with: {limit: 0, count: true}, returns: {items: [], count: 2}, differs: {go-zero-limit: {returns: {count: 2}}}}
    - {query: [$id], with: {limit: 0}, returns: [], differs: {go-zero-limit: {returns: !filled [0, 1]}}}
    - {list: [$id/], with: {limit: 0}, returns: [], differs: {go-zero-limit: {refused: limit}}}
    - {each: {call: [list, query, query_page]}, $call: [$id], with: {limit: -1}, refused: limit}

- rule: a listing reads all its pages at the revision that it names
  steps:
    - {fill: [$id/, 1100]}
    - {put: [$id, 1], as: before}
    - {delete: [$id/+1099]}
    - {put: [$id/+0000, changed]}
    - {list: [$id/], with: {revision: $before.revision}, returns: !filled [0, 1099]}
    - {list: [$id/], with: {revision: $before.revision, after: $id/+0004}, returns: !filled [5, 1099]}
    - {list: [$id/], with: {revision: $before.revision, reverse: true}, returns: !filled [1099, 0]}
    - {list: [$id/], with: {revision: 4503599627370496}, fails: future_revision}
    - {list: [$id/], with: {revision: 0}, refused: revision}

- rule: a listing without a revision sees a write between its pages
  steps:
    - {fill: [$id/, 1100]}
    - {proxy: [{match: "^GET /v1/kv.*(after|start|cursor)=", do: hold}], as: second}
    - {list: [$id/], background: listing}
    - {second.count: [], returns: !above 0, until: true}
    - {http: [DELETE, /v1/kv/$id/+1099]}
    - {second.end: []}
    - {listing.wait: [], returns: !filled [0, 1098], differs: {go-list-revision: {returns: !filled [0, 1099]}}}

- rule: a query of a missing index fails
  steps:
    - {each: {call: [query, query_page]}, $call: [$id], fails: not_found, differs: {go-not-found: {fails: index_not_found}}}
