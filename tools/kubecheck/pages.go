package kubecheck

// Pages lists the pages of the manual whose shell blocks the check runs, by the name of the step that runs them.
var Pages = map[string]string{
	"guide":     "docs/kubernetes.md",
	"reference": "docs/reference/kubernetes.md",
}
