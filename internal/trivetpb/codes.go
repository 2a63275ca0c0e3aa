package trivetpb

import "net/http"

// The values of Problem.Subcode.
const (
	// SubcodeUnknownPath marks a NOT_FOUND for a route that the member lacks, as opposed to a missing resource.
	SubcodeUnknownPath = "unknown_path"
	// SubcodeValueSize marks a TOO_LARGE for the value of a put, which the member's settings limit.
	SubcodeValueSize = "value_size"
	// SubcodeSessionFull marks an OVERLOADED for a session whose unacknowledged results leave no room for another.
	SubcodeSessionFull = "session_full"
	// SubcodeSeqAcknowledged marks a BAD_REQUEST for a seq whose result was discarded.
	SubcodeSeqAcknowledged = "seq_acknowledged"
)

// CodeInfo describes how a Code appears in the HTTP API.
type CodeInfo struct {
	// Name is the problem's "code".
	Name string
	// Status is the HTTP status.
	Status int
	// Title is the problem's "title", which depends only on the code.
	Title string
	// Retryable reports whether the same request may succeed later.
	Retryable bool
}

// codes maps codes to names and statuses. The server uses it through Info, and the client in reverse through
// CodeByName.
var codes = map[Code]CodeInfo{
	Code_OK:                     {"ok", http.StatusOK, "OK", false},
	Code_BAD_REQUEST:            {"bad_request", http.StatusBadRequest, "The request is malformed", false},
	Code_BAD_KEY:                {"bad_key", http.StatusBadRequest, "The key is empty or too long", false},
	Code_DUPLICATE_KEY:          {"duplicate_key", http.StatusBadRequest, "A transaction has writes of one key that cannot be combined", false},
	Code_FUTURE_REVISION:        {"future_revision", http.StatusBadRequest, "The revision does not exist yet", false},
	Code_UNAUTHENTICATED:        {"unauthenticated", http.StatusUnauthorized, "No valid token was given", false},
	Code_PERMISSION_DENIED:      {"permission_denied", http.StatusForbidden, "This is not allowed", false},
	Code_KEY_NOT_FOUND:          {"key_not_found", http.StatusNotFound, "There is no such key", false},
	Code_LEASE_NOT_FOUND:        {"lease_not_found", http.StatusNotFound, "There is no such lease", false},
	Code_NOT_FOUND:              {"not_found", http.StatusNotFound, "The resource does not exist", false},
	Code_METHOD_NOT_ALLOWED:     {"method_not_allowed", http.StatusMethodNotAllowed, "The method is not allowed here", false},
	Code_UNSUPPORTED_MEDIA_TYPE: {"unsupported_media_type", http.StatusUnsupportedMediaType, "The body's media type is not supported", false},
	Code_NOT_A_NUMBER:           {"not_a_number", http.StatusConflict, "The value is not a decimal number", false},
	Code_OVERFLOW:               {"overflow", http.StatusConflict, "The counter would leave the range of int64", false},
	Code_SESSION_EXPIRED:        {"session_expired", http.StatusConflict, "The session has expired", false},
	Code_MEMBER_CONFLICT:        {"member_conflict", http.StatusConflict, "The membership does not allow this", false},
	Code_COMPACTED:              {"compacted", http.StatusGone, "The revision is no longer retained", false},
	Code_PRECONDITION_FAILED:    {"precondition_failed", http.StatusPreconditionFailed, "The condition does not hold", false},
	Code_GUARD_FAILED:           {"guard_failed", http.StatusPreconditionFailed, "The guarding lock or partition is not held", false},
	Code_TOO_LARGE:              {"too_large", http.StatusRequestEntityTooLarge, "The request or its response is too large", false},
	Code_HEADERS_TOO_LARGE:      {"too_large", http.StatusRequestHeaderFieldsTooLarge, "The request's headers are too large", false},
	Code_IDEMPOTENCY_KEY_REUSED: {"idempotency_key_reused", http.StatusUnprocessableEntity, "The idempotency key belongs to another request", false},
	Code_LOCKED:                 {"locked", http.StatusLocked, "The lock is held", true},
	Code_OVERLOADED:             {"overloaded", http.StatusTooManyRequests, "A queue is full", true},
	Code_NO_LEADER:              {"no_leader", http.StatusServiceUnavailable, "The cluster has no leader", true},
	Code_NOT_FRESH:              {"not_fresh", http.StatusServiceUnavailable, "The member cannot guarantee the requested freshness", true},
	Code_DRAINING:               {"draining", http.StatusServiceUnavailable, "The member is stopping", true},
	Code_TIMEOUT:                {"timeout", http.StatusGatewayTimeout, "The cluster did not respond in time", true},
	Code_QUOTA_EXCEEDED:         {"quota_exceeded", http.StatusInsufficientStorage, "A storage quota is exceeded", false},
	Code_POOL_NOT_FOUND:         {"pool_not_found", http.StatusNotFound, "There is no such pool or instance", false},
	Code_POOL_CONFLICT:          {"pool_conflict", http.StatusConflict, "The pool does not allow this", false},
	Code_UPGRADING:              {"upgrading", http.StatusServiceUnavailable, "Not all members support this yet", true},
	Code_HTTPS_REQUIRED:         {"https_required", http.StatusUpgradeRequired, "This port speaks HTTPS", true},
	Code_WRONG_MEMBER:           {"wrong_member", http.StatusMisdirectedRequest, "Another member can do this", true},
	Code_LEASE_EXISTS:           {"lease_exists", http.StatusConflict, "The lease already exists", false},
	Code_OUT_OF_BOUNDS:          {"out_of_bounds", http.StatusConflict, "The counter would pass its bound", false},
	Code_NO_TTL:                 {"no_ttl", http.StatusConflict, "The key has no TTL", false},
	Code_NOT_A_DOCUMENT:         {"not_a_document", http.StatusConflict, "The value is not a valid JSON document", false},
	Code_JOB_LOST:               {"job_lost", http.StatusConflict, "The receipt is no longer valid", false},
	Code_INDEX_CONFLICT:         {"index_conflict", http.StatusConflict, "The index conflicts with existing indexes", false},
	Code_INDEX_NOT_READY:        {"index_not_ready", http.StatusConflict, "The index is not ready", false},
	Code_NOT_UNIQUE:             {"not_unique", http.StatusConflict, "Another document has the same indexed values", false},
	Code_NOT_INDEXABLE:          {"not_indexable", http.StatusConflict, "A unique or strict index cannot index the document", false},
	Code_INTERNAL:               {"internal", http.StatusInternalServerError, "Internal server error", false},
}

var codesByName = func() map[string]Code {
	m := make(map[string]Code, len(codes))
	for c, info := range codes {
		if c != Code_HEADERS_TOO_LARGE { // shares its name with TOO_LARGE
			m[info.Name] = c
		}
	}
	return m
}()

// Info returns how the code appears in the HTTP API; an unknown code appears
// as Code_INTERNAL.
func (c Code) Info() CodeInfo {
	if info, ok := codes[c]; ok {
		return info
	}
	return codes[Code_INTERNAL]
}

// CodeByName returns the code with the given name, and whether it is known.
func CodeByName(name string) (Code, bool) {
	c, ok := codesByName[name]
	return c, ok
}

// Cause returns the most specific code of the problem: its reason if this version knows it, and
// otherwise its code. JSON responses and error messages use it.
func (p *Problem) Cause() Code {
	if _, known := codes[p.GetReason()]; known && p.GetReason() != Code_OK {
		return p.Reason
	}
	return p.GetCode()
}

// Error returns the name of the problem's Cause and the detail, if any, as in "precondition_failed:
// mod_revision is 7".
func (p *Problem) Error() string {
	if p.Detail == "" {
		return p.Cause().Info().Name
	}
	return p.Cause().Info().Name + ": " + p.Detail
}
