package check

import (
	"testing"

	"github.com/compose-spec/compose-go/v2/cli"
)

// Compose can read its file: three members, each with its own name and volume.
func TestComposeFile(t *testing.T) {
	options, err := cli.NewProjectOptions([]string{"../compose.yaml"})
	if err != nil {
		t.Fatal(err)
	}
	project, err := options.LoadProject(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if len(project.Services) != 3 {
		t.Errorf("%d members", len(project.Services))
	}
	for name, member := range project.Services {
		if len(member.Command) != 3 || member.Command[2] != name {
			t.Errorf("%s runs %v", name, member.Command)
		}
		if member.MemLimit == 0 {
			t.Errorf("%s has no memory limit", name)
		}
		if len(member.Volumes) != 1 || member.Volumes[0].Source != name {
			t.Errorf("%s has the volumes %v", name, member.Volumes)
		}
	}
}
