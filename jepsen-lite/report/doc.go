// Package report writes the results of a round: index.html with plots, the history as JSON lines
// and EDN, the fault plan and its outcome, and the evidence for any violation.
package report
