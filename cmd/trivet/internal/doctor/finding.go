package doctor

// Level is the severity of a finding.
type Level string

// Severity levels. Warning means that the member works but may be slow or fail later, and Problem that
// something is broken.
const (
	OK      Level = "ok"
	Warning Level = "warning"
	Problem Level = "problem"
	Skipped Level = "skipped" // the check did not run
)

// Finding is the result of one check.
type Finding struct {
	// What names the check.
	What  string `json:"what"`
	Level Level  `json:"level"`
	// Found describes what the check observed: usually a measurement and its threshold, or an error.
	Found string `json:"found"`
	// Remedy is the recommended action, if any.
	Remedy string `json:"remedy,omitempty"`
}

// judged returns a Warning with the remedy if the measurement is beyond its threshold, and otherwise OK.
func judged(what, found string, beyond bool, remedy string) Finding {
	if !beyond {
		return Finding{What: what, Level: OK, Found: found}
	}
	return Finding{What: what, Level: Warning, Found: found, Remedy: remedy}
}
