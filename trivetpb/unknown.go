package trivetpb

// Every member asks each message of each write and of a snapshot whether it has fields that are not in the schema. Reflection is slow for
// that, so the most frequent messages tell it themselves.

// HasUnknown reports whether the message was decoded with fields that are not in the schema. Messages in it do not count. x must not be nil.
func (x *Command) HasUnknown() bool { return len(x.unknownFields) != 0 }

// HasUnknown is like Command.HasUnknown.
func (x *Op) HasUnknown() bool { return len(x.unknownFields) != 0 }

// HasUnknown is like Command.HasUnknown.
func (x *PutOp) HasUnknown() bool { return len(x.unknownFields) != 0 }

// HasUnknown is like Command.HasUnknown.
func (x *GetOp) HasUnknown() bool { return len(x.unknownFields) != 0 }

// HasUnknown is like Command.HasUnknown.
func (x *TxnOp) HasUnknown() bool { return len(x.unknownFields) != 0 }

// HasUnknown is like Command.HasUnknown.
func (x *Compare) HasUnknown() bool { return len(x.unknownFields) != 0 }

// HasUnknown is like Command.HasUnknown.
func (x *SnapshotRecord) HasUnknown() bool { return len(x.unknownFields) != 0 }

// HasUnknown is like Command.HasUnknown.
func (x *SnapshotVersion) HasUnknown() bool { return len(x.unknownFields) != 0 }

// HasUnknown is like Command.HasUnknown.
func (x *SnapshotLease) HasUnknown() bool { return len(x.unknownFields) != 0 }
