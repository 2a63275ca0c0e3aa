package apijson

// RecoveryOutcome says what trivet recover did with a data directory.
type RecoveryOutcome string

const (
	// RecoveryDone means that the directory now belongs to the new cluster.
	RecoveryDone RecoveryOutcome = "recovered"
	// RecoveryUnconfirmed means that the directory can be recovered, and is unchanged.
	RecoveryUnconfirmed RecoveryOutcome = "unconfirmed"
	// RecoveryEmpty means that the directory is missing, or has never had a cluster's data.
	RecoveryEmpty RecoveryOutcome = "empty"
	// RecoveryFailed stands for any other error. The directory may have data.
	RecoveryFailed RecoveryOutcome = "failed"
)

// Recovery is the output of trivet recover --json.
type Recovery struct {
	Outcome RecoveryOutcome `json:"outcome"`
	// Member is nil unless the directory was read.
	Member *Survivor `json:"member,omitempty"`
}

// Survivor describes the data of a stopped member before its recovery.
type Survivor struct {
	ID        string `json:"id"`
	Cluster   string `json:"cluster"`
	Revision  uint64 `json:"revision"`
	Keys      uint64 `json:"keys"`
	LastIndex uint64 `json:"last_index"`
	LastTerm  uint64 `json:"last_term"`
	// Lost names a missing or corrupt log file, which may have had later entries.
	Lost string `json:"lost,omitempty"`
}
