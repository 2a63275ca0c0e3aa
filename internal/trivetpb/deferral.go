package trivetpb

// NewDeferral returns the problem of a command that was not applied because its log entry had reached its work
// limit. The member that proposed the command proposes it again, so clients never see this.
func NewDeferral() *Problem {
	return &Problem{Code: Code_OVERLOADED, Reason: Code_OVERLOADED, Detail: "deferred to another log entry"}
}

// IsDeferral reports whether p, which may be nil, was made by NewDeferral.
func (p *Problem) IsDeferral() bool { return p.GetReason() == Code_OVERLOADED }
