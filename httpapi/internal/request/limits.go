package request

import (
	"time"

	"trivet/store"
)

// Fixed limits of a request. They are not configurable, so that all members treat it alike.
const (
	// maxKeyBytes is the longest key. A bound of a range may have one byte more.
	maxKeyBytes = store.MaxKeyBytes
	// MaxBatchOps is the largest number of operations in one batch.
	MaxBatchOps = 4096
	// MaxTxnOps is the largest number of operations in each branch of a txn, and of its
	// comparisons.
	MaxTxnOps = store.DefaultMaxTxnOps
	// MaxElements is the largest number of operations, comparisons and guards in one document,
	// including those inside txns. A limit on the body alone is not enough, because an operation of
	// a few bytes takes more than a hundred in memory.
	MaxElements    = 1 << 16
	DefaultLimit   = store.DefaultRangeItems
	MaxLimit       = store.MaxRangeItems
	DefaultTimeout = 5 * time.Second
	MaxTimeout     = 60 * time.Second
	// MaxNumber is the largest number in JSON, except for counters: some languages cannot represent
	// larger integers exactly.
	MaxNumber = 1<<53 - 1
	// PageBytes limits the keys and values on one page of a range, before they are encoded. A page
	// always has at least one item, if there is one.
	PageBytes = 4 << 20
)
