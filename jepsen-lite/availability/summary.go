package availability

import (
	"fmt"
	"io"

	"trivet/jepsen-lite/service"
)

// summary condenses each path's column of the matrix.
type summary []pathSummary

type pathSummary struct {
	scenarios, succeeded, quick int
	worst                       service.Result
	worstScenario               string
}

func successRate(r service.Result) float64 { return float64(r.Succeeded) / float64(max(r.Requests, 1)) }

func (s summary) add(scenario string, o outcome) {
	for i, c := range o.cells {
		p := &s[i]
		if p.scenarios++; p.scenarios == 1 || successRate(c.steady) < successRate(p.worst) {
			p.worst, p.worstScenario = c.steady, scenario
		}
		if c.steady.Available() {
			p.succeeded++
		}
		if c.steady.MeetsTarget() {
			p.quick++
		}
	}
}

func (s summary) print(out io.Writer) {
	if s[0].scenarios == 0 {
		return
	}
	fmt.Fprint(out, "\n| Client | Scenarios in which 99.9% succeeded | And 95% took under 100 ms | Lowest success rate |\n| --- | ---: | ---: | --- |\n")
	for i, p := range s {
		lowest := "100%"
		if rate := successRate(p.worst); rate < 1 {
			lowest = fmt.Sprintf("%v%%, in `%s`", float64(int(1000*rate))/10, p.worstScenario)
		}
		fmt.Fprintf(out, "| %s | %d of %d | %d | %s |\n", paths[i].name, p.succeeded, p.scenarios, p.quick, lowest)
	}
}
