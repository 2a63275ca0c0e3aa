package trivetpb

// Every message of every write and snapshot is checked for unknown fields. Reflection is slow, so the most
// frequent messages have a direct method.

// HasUnknown reports whether the message was decoded with fields outside the schema. It ignores nested
// messages. x must not be nil.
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
