//go:build e2e

package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

// services returns the service names in compose.yaml, and the whole file with dotted keys.
func services(t *testing.T) (names []string, all map[string][]string) {
	t.Helper()
	all = map[string][]string{}
	flattenYAML(t, "compose.yaml", all)
	for key := range all {
		if name, ok := strings.CutPrefix(key, "services."); ok {
			name, _, _ = strings.Cut(name, ".")
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), all
}

// weir accepts every command line in compose.yaml, with that service's environment.
func TestComposeCommandsParse(t *testing.T) {
	t.Parallel()
	proxytest.Must(t, build())
	names, all := services(t)
	taken := 0
	for _, name := range names {
		if all["services."+name+".build.dockerfile"] == nil {
			continue // a third-party image
		}
		for key, line := range map[string][]string{
			"command": all["services."+name+".command"], "healthcheck": all["services."+name+".healthcheck.test"],
		} {
			if len(line) == 0 {
				continue
			}
			if key == "healthcheck" {
				line = line[2:] // drops "CMD" and the program
			}
			taken++
			cmd := exec.Command(binary, parseOnly(t, line)...)
			for variable, value := range all {
				if v, ok := strings.CutPrefix(variable, "services."+name+".environment."); ok {
					cmd.Env = append(cmd.Env, v+"="+os.Expand(value[0], func(string) string { return "secret" }))
				}
			}
			if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() == 2 {
				t.Errorf("%s of %s: weir %q: %s", key, name, line, out)
			}
		}
	}
	if taken != 6 {
		t.Errorf("saw %d command lines, want those of two edges and two agents, and two checks", taken)
	}
}

// parseOnly extends a command line so that weir exits right after parsing it.
func parseOnly(t *testing.T, line []string) []string {
	switch line[0] {
	case "agent":
		return append(slices.Clone(line), "-drain", "-admin", proxytest.ClosedAddr(t)) // no agent listens there
	case "check":
		return append(slices.Clone(line), "-admin", proxytest.ClosedAddr(t))
	}
	return append(slices.Clone(line), "-version")
}

// All files that compose.yaml mounts or builds from exist.
func TestComposeFilesExist(t *testing.T) {
	names, all := services(t)
	mounted := 0
	for _, name := range names {
		for _, volume := range all["services."+name+".volumes"] {
			file, _, _ := strings.Cut(volume, ":")
			if !strings.HasPrefix(file, ".") {
				continue // a named volume
			}
			if i, err := os.Stat(file); err != nil || i.IsDir() {
				t.Errorf("%s mounts %s: %v", name, file, err)
			}
			mounted++
		}
		for _, file := range all["services."+name+".build.dockerfile"] {
			if _, err := os.Stat(filepath.Join(all["services."+name+".build.context"][0], file)); err != nil {
				t.Errorf("%s is built from %v", name, err)
			}
		}
	}
	if mounted < 6 {
		t.Errorf("%d files are mounted, want those of two origins, Prometheus and Grafana", mounted)
	}
}

func TestPrometheusScrapesBothEdges(t *testing.T) {
	_, all := services(t)
	text, err := os.ReadFile("monitoring/prometheus.yml")
	proxytest.Must(t, err)
	for _, edge := range []string{"edge1", "edge2"} {
		admin := edge + all["services."+edge+".environment.WEIR_ADMIN"][0]
		token := all["services."+edge+".environment.WEIR_ADMIN_TOKEN"][0]
		scraped := all["configs.admin-token.content"][0]
		if !strings.HasPrefix(token, "${WEIR_ADMIN_TOKEN:?") || scraped != "${WEIR_ADMIN_TOKEN:?}" {
			t.Errorf("%s and Prometheus do not take their token from one required variable: %s", edge, token)
		}
		for _, want := range []string{`"` + admin + `"`, "credentials_file: admin-token"} {
			if !strings.Contains(string(text), want) {
				t.Errorf("prometheus.yml has no %s", want)
			}
		}
	}
}
