//go:build e2e

package cmdline

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weir/cmd/weir/internal/cli"
	"weir/cmd/weir/internal/command/edge"
	"weir/proxy/proxytest"
)

// completionChecker loads the completion script of a shell, followed by script, which prints the candidates. The
// returned function checks the candidates after words, which are separated by slashes.
func completionChecker(
	t *testing.T, shell, script string, write func(io.Writer, []cli.CommandHelp),
) func(words string, want ...string) {
	t.Helper()
	t.Parallel()
	proxytest.Need(t, shell, shell)
	var text strings.Builder
	write(&text, allHelp(nil))
	file := filepath.Join(t.TempDir(), "weir."+shell)
	proxytest.Must(t, os.WriteFile(file, []byte(text.String()+script), 0o600))
	return func(words string, want ...string) {
		t.Helper()
		cmd := exec.Command(shell, file, words)
		cmd.Dir = filepath.Dir(file)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", shell, err, out)
		}
		got := strings.Split(strings.TrimSpace(string(out)), "\n")
		for _, w := range want {
			if !slices.Contains(got, w) {
				t.Errorf("%q is completed with\n%s\nwant %q", words, out, w)
			}
		}
	}
}

func edgeFlags() (flags []string) {
	for _, name := range flagNames(edge.NewConfig("weir").Flags) {
		flags = append(flags, "-"+name)
	}
	return flags
}

func TestBashCompletes(t *testing.T) {
	f := completionChecker(t, "bash", `
IFS=/ read -ra COMP_WORDS <<<"$1/"
COMP_WORDS+=('')
COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
_weir
printf '%s\n' "${COMPREPLY[@]}"
`, bashCompletion)
	f("weir", append(edgeFlags(), "agent", "sign")...)
	f("weir/-log.level", "debug", "warn")
	f("weir/agent/-rtsp/127.0.0.1:554", "-weight", "-drain")
	f("weir/completion", "bash", "zsh", "fish")
}

// zsh's completion functions need a terminal, so the script replaces them with ones that print their arguments.
func TestZshCompletes(t *testing.T) {
	f := completionChecker(t, "zsh", `
_arguments() { print -l -- ${${${@#\*}%%\[*}#:word:} }
_describe() { print -l -- ${commands%%:*} }
words=(${(s:/:)1} '') CURRENT=$(( ${#words} ))
_weir
`, func(w io.Writer, all []cli.CommandHelp) {
		io.WriteString(w, "compdef() { }\n") //nolint:errcheck // a strings.Builder never fails
		zshCompletion(w, all)
	})
	f("weir", "agent", "sign")
	f("weir/-rtsp", edgeFlags()...)
	f("weir/agent", "-weight", "-drain")
	f("weir/completion", "(bash zsh fish)")
}

func TestFishCompletes(t *testing.T) {
	f := completionChecker(t, "fish", `
complete -C (string replace --all / ' ' $argv[1]) | string replace --regex '\t.*|$' ''
`, fishCompletion)
	f("weir/", "agent", "sign")
	f("weir/-", edgeFlags()...)
	f("weir/-log.level/", "debug", "warn")
	f("weir/agent/-", "-weight", "-drain")
	f("weir/completion/", "bash", "zsh", "fish")
}
