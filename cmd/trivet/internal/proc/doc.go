// Package proc starts and supervises child processes and their process groups.
package proc
