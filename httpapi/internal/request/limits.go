package request

import (
	"time"

	"trivet/store"
)

// Fixed limits of a request. They are not configurable, so that all members enforce the same limits.
const (
	// maxKeyBytes is the maximum length of a key. A range bound may be one byte longer.
	maxKeyBytes = store.MaxKeyBytes
	// MaxBatchOps is the largest number of operations in one batch.
	MaxBatchOps = 4096
	// MaxTxnOps is the maximum number of comparisons in a txn, and of operations in each of its branches.
	MaxTxnOps = store.DefaultMaxTxnOps
	// MaxElements is the maximum total number of operations, comparisons, increments and guards in one
	// document, including those inside txns. It also bounds a token's rules during decoding. A limit on the
	// body size is not enough, because an operation of a few bytes takes more than a hundred in memory.
	MaxElements    = 1 << 16
	DefaultLimit   = store.DefaultRangeItems
	MaxLimit       = store.MaxRangeItems
	DefaultTimeout = 5 * time.Second
	MaxTimeout     = 60 * time.Second
	// MaxNumber is the upper bound for integers in JSON such as revisions and fencing tokens, because some
	// languages cannot represent larger integers exactly. It does not apply to counters.
	MaxNumber = 1<<53 - 1
	// PageBytes is the total size of keys and values, before encoding, at which a page of a range ends. The
	// last item may take the page over this size.
	PageBytes = 4 << 20
)
