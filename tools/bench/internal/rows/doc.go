// Package rows defines and runs the workloads. Each is one row of the report.
//
// Systems run one at a time, in rounds, so that changes in the machine's speed affect all of them.
package rows
