// Package sizing derives limits from memory and disk sizes. Members, trivet doctor, the metrics
// behind the alerts, and the table in docs/sizing.md all use these formulas.
//
// Sizes are in bytes. A memory or disk size of 0 is unknown and limits nothing.
package sizing
