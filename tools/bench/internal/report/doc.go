// Package report stores the results of a run as JSON, and renders them as Markdown tables and SVG plots. Everything is
// derived from the JSON, so a report can be regenerated, or joined with others, without measuring again.
package report
