package validate

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"trivet/internal/trivetpb"
)

// The state machine must not ignore what it does not understand. An older member that skipped a put's guard,
// for example, would apply a put that the others reject. So every message of an entry is checked for commands,
// enum values and fields outside this release's schema.

// MaxTxnDepth is the maximum nesting depth of transactions.
const MaxTxnDepth = 16

var (
	errEmpty   = errors.New("a message is missing, or is of a kind that is not known")
	errField   = errors.New("a message has a field that is not known")
	errSetting = errors.New("an enum has a value that is not known")
)

// KnownEntry returns an error if the entry has anything outside the schema, or raises the feature level above
// level.
func KnownEntry(entry *trivetpb.Entry, level uint64) error {
	if entry == nil {
		return errEmpty
	}
	if HasUnknown(entry) {
		return errField
	}
	for i, c := range entry.Commands {
		if err := KnownCommand(c); err != nil {
			return fmt.Errorf("command %d: %w", i, err)
		}
		if raised := c.GetMarker().GetSettings().GetLevel(); raised > level {
			return fmt.Errorf("command %d: it raises the cluster to level %d, and this version knows up to %d", i, raised, level)
		}
	}
	return nil
}

// KnownCommand returns an error if the command has anything outside the schema. Unlike KnownEntry, it does not
// check the feature level.
func KnownCommand(c *trivetpb.Command) error {
	if c == nil {
		return errEmpty
	}
	if c.HasUnknown() {
		return errField
	}
	for _, g := range c.Guards {
		if g == nil {
			return errEmpty
		}
		if HasUnknown(g) {
			return errField
		}
	}
	switch c := c.Command.(type) {
	case *trivetpb.Command_Op:
		return KnownOp(c.Op)
	case *trivetpb.Command_Marker:
		if s := c.Marker.GetSettings(); s != nil && (HasUnknown(s) || s.Capacity != nil && HasUnknown(s.Capacity)) {
			return errField
		}
		return knownPlain(c.Marker)
	case *trivetpb.Command_LeaseGrant:
		return knownPlain(c.LeaseGrant)
	case *trivetpb.Command_LeaseKeepAlive:
		return knownPlain(c.LeaseKeepAlive)
	case *trivetpb.Command_LeaseRevoke:
		return knownPlain(c.LeaseRevoke)
	case *trivetpb.Command_LockAcquire:
		return knownPlain(c.LockAcquire)
	case *trivetpb.Command_LockKeepAlive:
		return knownPlain(c.LockKeepAlive)
	case *trivetpb.Command_LockRelease:
		return knownPlain(c.LockRelease)
	case *trivetpb.Command_LockCancel:
		return knownPlain(c.LockCancel)
	case *trivetpb.Command_SessionOpen:
		return knownPlain(c.SessionOpen)
	case *trivetpb.Command_SessionKeepAlive:
		return knownPlain(c.SessionKeepAlive)
	case *trivetpb.Command_SessionClose:
		return knownPlain(c.SessionClose)
	case *trivetpb.Command_Expire:
		return knownPlain(c.Expire)
	case *trivetpb.Command_PoolPut:
		return knownPlain(c.PoolPut)
	case *trivetpb.Command_PoolDelete:
		return knownPlain(c.PoolDelete)
	case *trivetpb.Command_PoolJoin:
		return knownPlain(c.PoolJoin)
	case *trivetpb.Command_PoolDrain:
		return knownPlain(c.PoolDrain)
	case *trivetpb.Command_PoolLeave:
		return knownPlain(c.PoolLeave)
	case *trivetpb.Command_PoolRelease:
		return knownPlain(c.PoolRelease)
	case *trivetpb.Command_TokenCreate:
		if t := c.TokenCreate.GetToken(); t != nil && AnyUnknown(t.ProtoReflect()) {
			return errField
		}
		for _, r := range c.TokenCreate.GetToken().GetRules() {
			if r == nil {
				return errEmpty
			}
			if r.Kind < 0 || r.Kind > trivetpb.AccessRule_ENQUEUE || r.Right < 0 || r.Right > trivetpb.AccessRule_WRITE {
				return errSetting
			}
		}
		return knownPlain(c.TokenCreate)
	case *trivetpb.Command_TokenRevoke:
		return knownPlain(c.TokenRevoke)
	case *trivetpb.Command_TokenUse:
		return knownPlain(c.TokenUse)
	case *trivetpb.Command_Compact:
		return knownPlain(c.Compact)
	case *trivetpb.Command_IndexCreate:
		return KnownIndexSpec(c.IndexCreate)
	case *trivetpb.Command_IndexDrop:
		return knownPlain(c.IndexDrop)
	case *trivetpb.Command_QuotaSet:
		return knownPlain(c.QuotaSet)
	case *trivetpb.Command_ReadReport:
		return knownPlain(c.ReadReport)
	case *trivetpb.Command_Advance:
		return knownPlain(c.Advance)
	case *trivetpb.Command_RestoreChunk:
		return knownPlain(c.RestoreChunk)
	case *trivetpb.Command_RestoreCommit:
		return knownPlain(c.RestoreCommit)
	case *trivetpb.Command_RestoreAbort:
		return knownPlain(c.RestoreAbort)
	}
	return errEmpty
}

// knownPlain checks that m is not nil and has no unknown fields. The caller must check any nested messages and
// enums.
func knownPlain(m proto.Message) error {
	r := m.ProtoReflect()
	if !r.IsValid() {
		return errEmpty // a nil pointer
	}
	if len(r.GetUnknown()) != 0 {
		return errField
	}
	return nil
}

// KnownIndexSpec is KnownEntry for the definition of an index.
func KnownIndexSpec(spec *trivetpb.IndexSpec) error {
	for _, f := range spec.GetFields() {
		if err := knownPlain(f); err != nil {
			return err
		}
		if f.Type < 0 || f.Type > trivetpb.IndexField_TIME {
			return errSetting
		}
	}
	return knownPlain(spec)
}

// KnownOp is KnownEntry for one operation.
func KnownOp(op *trivetpb.Op) error { return knownOpIn(op, 0) }

// knownOpIn is KnownOp for an operation nested in the given number of txns. It does not descend into a txn that
// is nested too deeply, because that is rejected as a whole.
func knownOpIn(op *trivetpb.Op, txns int) error {
	if op == nil {
		return errEmpty
	}
	if op.HasUnknown() {
		return errField
	}
	var of proto.Message
	var keys *trivetpb.KeyRange
	var precondition *trivetpb.Precondition
	empty := true
	switch op := op.Op.(type) {
	case *trivetpb.Op_Put:
		empty = op.Put == nil
		of, precondition = op.Put, op.Put.GetPrecondition()
	case *trivetpb.Op_Delete:
		empty = op.Delete == nil
		of, keys, precondition = op.Delete, op.Delete.GetRange(), op.Delete.GetPrecondition()
	case *trivetpb.Op_Get:
		empty = op.Get == nil
		of = op.Get
	case *trivetpb.Op_Range:
		empty = op.Range == nil
		of, keys = op.Range, op.Range.GetRange()
		if s := op.Range.GetSort(); s < 0 || s > trivetpb.RangeOp_VALUE {
			return errSetting
		}
	case *trivetpb.Op_Add:
		empty = op.Add == nil
		of = op.Add
	case *trivetpb.Op_Touch:
		return knownPlain(op.Touch)
	case *trivetpb.Op_Require:
		return knownPlain(op.Require)
	case *trivetpb.Op_Patch:
		for _, inc := range op.Patch.GetAdd() {
			if err := knownPlain(inc); err != nil {
				return err
			}
		}
		empty = op.Patch == nil
		of, precondition = op.Patch, op.Patch.GetPrecondition()
	case *trivetpb.Op_Enqueue:
		return knownPlain(op.Enqueue)
	case *trivetpb.Op_Job:
		if action := op.Job.GetAction(); action < 0 || action > trivetpb.JobOp_RETAIN {
			return errSetting
		}
		return knownPlain(op.Job)
	case *trivetpb.Op_Receive:
		return knownPlain(op.Receive)
	case *trivetpb.Op_Txn:
		if op.Txn == nil {
			return errEmpty
		}
		return knownTxn(op.Txn, txns+1)
	}
	switch {
	case empty:
		return errEmpty
	case HasUnknown(of), keys != nil && HasUnknown(keys):
		return errField
	case precondition == nil:
		return nil
	case HasUnknown(precondition):
		return errField
	case precondition.Kind < 0 || precondition.Kind > trivetpb.Precondition_ABSENT:
		return errSetting
	}
	return nil
}

func knownTxn(t *trivetpb.TxnOp, txns int) error {
	if t.HasUnknown() {
		return errField
	}
	if txns > MaxTxnDepth {
		return nil
	}
	for _, c := range t.If {
		if err := knownCompare(c); err != nil {
			return err
		}
	}
	for _, ops := range [...][]*trivetpb.Op{t.Then, t.Else} {
		for _, o := range ops {
			if err := knownOpIn(o, txns); err != nil {
				return err
			}
		}
	}
	return nil
}

func knownCompare(c *trivetpb.Compare) error {
	switch {
	case c == nil:
		return errEmpty
	case c.HasUnknown(), c.Range != nil && HasUnknown(c.Range), c.Unchanged != nil && AnyUnknown(c.Unchanged.ProtoReflect()):
		return errField
	case c.Target < 0 || c.Target > trivetpb.Compare_TIME,
		c.Relation < 0 || c.Relation > trivetpb.Compare_CONTAINS:
		return errSetting
	}
	for _, condition := range c.Where {
		if err := knownPlain(condition); err != nil {
			return err
		}
		if condition.Relation < 0 || condition.Relation > trivetpb.Compare_CONTAINS {
			return errSetting
		}
	}
	return nil
}

// HasUnknown reports whether the decoder found fields in m that are not in the schema. m must not
// be nil.
func HasUnknown(m proto.Message) bool {
	if m, ok := m.(interface{ HasUnknown() bool }); ok {
		return m.HasUnknown()
	}
	return len(m.ProtoReflect().GetUnknown()) != 0
}

// AnyUnknown reports whether m, or a message in it, has a field that is not in the schema.
func AnyUnknown(m protoreflect.Message) bool {
	found := len(m.GetUnknown()) != 0
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Message() == nil:
		case f.IsList():
			for i := range v.List().Len() {
				found = found || AnyUnknown(v.List().Get(i).Message())
			}
		default:
			found = found || AnyUnknown(v.Message())
		}
		return !found
	})
	return found
}
