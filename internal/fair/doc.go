// Package fair divides bounded resources among token names, so that no name can starve the others.
//
// Every resource follows one rule. Up to its limit, it is first come, first served. Above the limit is a
// reserve of another quarter, which a name may draw on only if it would then hold no more units than remain
// free, counting the reserve. So a lone name gets exactly the limit, and a name that exhausts the limit is
// rejected while names that hold little are still served. Callers without a token share the empty name.
//
// Fixed shares per name would need configuration, and would waste the shares of idle names.
//
// The state machine uses Ledger, so the rule changes only with a feature level. Servers use Budget.
package fair
