package doctor

// Level is the severity of a finding.
type Level string

// The levels. With a Warning the member works, and may be slow or fail later; with a Problem something does not work.
const (
	OK      Level = "ok"
	Warning Level = "warning"
	Problem Level = "problem"
	Skipped Level = "skipped" // not examined
)

// Finding is the result of one check.
type Finding struct {
	// What names the check.
	What  string `json:"what"`
	Level Level  `json:"level"`
	// Found is the measurement and its threshold.
	Found string `json:"found"`
	// Remedy is the recommended action, if any.
	Remedy string `json:"remedy,omitempty"`
}

// judged is OK or, if it is beyond its bound, a warning with a remedy.
func judged(what, found string, beyond bool, remedy string) Finding {
	if !beyond {
		return Finding{What: what, Level: OK, Found: found}
	}
	return Finding{What: what, Level: Warning, Found: found, Remedy: remedy}
}
