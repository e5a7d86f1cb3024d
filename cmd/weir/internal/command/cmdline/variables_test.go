package cmdline

import (
	"strings"
	"testing"

	"weir/cmd/weir/internal/command/edge"
)

// An edge may share its environment with any other command.
func TestEdgeAcceptsVariablesOfOtherCommands(t *testing.T) {
	c := edge.NewConfig("weir")
	for _, command := range allHelp(nil) {
		for _, o := range command.Options {
			name := "WEIR_" + strings.ToUpper(strings.NewReplacer("-", "_", ".", "_").Replace(o.Name))
			if err := c.ValidateEnv([]string{name + "=1"}); err != nil {
				t.Errorf("weir %s: %v", command.Command, err)
			}
		}
	}
}
