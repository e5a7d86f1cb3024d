//go:build e2e

package deploy

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"weir/proxy/proxytest"
)

// Every flag and WEIR_ variable in the deployment files exists in the edge or the agent.
func TestFlagsExist(t *testing.T) {
	proxytest.Must(t, build())
	help, _ := exec.Command(binary, "-h", "all").CombinedOutput()
	agent, _ := exec.Command(binary, "agent", "-h").CombinedOutput()
	help = append(help, agent...)
	for _, file := range []string{
		"Dockerfile", "compose.yaml", "haproxy/haproxy.cfg", "nginx/nginx.conf", "README.md",
	} {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`WEIR_([A-Z_]+)`).FindAllStringSubmatch(string(b), -1) {
			flag := strings.ToLower(strings.ReplaceAll(m[1], "_", `[.-]`))
			if !regexp.MustCompile(`(?m)(^  |also )-` + flag + `\b`).Match(help) {
				t.Errorf("%s: %s is the name of no flag", file, m[0])
			}
		}
		for _, m := range regexp.MustCompile(
			"[\"`( ]-((?:admin|drain|front|splitter|tls|rtsps|https|origin)[.a-z-]*)").FindAllStringSubmatch(string(b),
			-1) {
			if !regexp.MustCompile(`(?m)(^  |also )-` + regexp.QuoteMeta(m[1]) + `[\s)]`).Match(help) {
				t.Errorf("%s: unknown flag -%s", file, m[1])
			}
		}
	}
}

// TestCompose checks compose.yaml as far as is possible without Docker: origins are announced, the admin API has a
// token, mounted files exist, and the stop timeout covers the drain.
func TestCompose(t *testing.T) {
	got := map[string][]string{}
	flattenYAML(t, "compose.yaml", got)
	f := func(key, want string) {
		t.Helper()
		if s := strings.Join(got["services."+key], " "); s != want {
			t.Errorf("%s: %q, want %q", key, s, want)
		}
	}
	f("origin1.image", "bluenviron/mediamtx:1.9.3-ffmpeg")
	f("origin2.image", "bluenviron/mediamtx:1.9.3-ffmpeg")
	for _, edge := range []string{"edge1", "edge2"} {
		f(edge+".build.dockerfile", "deploy/Dockerfile")
		f(edge+".hostname", edge)
		f(edge+".command", "-splitter.udp  -passthrough.udp ")
		f(edge+".environment.WEIR_CLUSTER_JOIN", "edge1 edge2")
		f(edge+".environment.WEIR_DRAIN_DELAY", "5s")
		f(edge+".environment.WEIR_DRAIN_TIMEOUT", "1m")
		f(edge+".volumes", edge+"-state:/home/nonroot")
		f(edge+".stop_grace_period", "70s")
		if got["services."+edge+".environment.WEIR_ADMIN_TOKEN"] == nil {
			t.Errorf("the admin API of %s listens beyond loopback without a token", edge)
		}
	}
	for i, agent := range []string{"agent1", "agent2"} {
		origin := "origin" + string(rune('1'+i))
		f(agent+".network_mode", "service:"+origin)
		f(agent+".command", "agent -rtsp 127.0.0.1:8554 -probe rtsp=describe:/live/clock -cluster.name "+origin)
		f(agent+".environment.WEIR_CLUSTER_KEY_FILE", "/run/cluster.keys")
	}
	if key := got["configs.cluster-keys.content"]; len(key) != 1 || !strings.HasPrefix(key[0], "${CLUSTER_KEY:?") {
		t.Errorf("the key of the cluster: %q", key)
	}
	mount, _, _ := strings.Cut(got["services.origin1.volumes"][0], ":")
	origin := map[string][]string{}
	flattenYAML(t, mount, origin)
	if run := origin["paths.live/clock.runOnInit"]; len(run) != 1 || !strings.Contains(run[0], "$RTSP_PORT/$MTX_PATH") {
		t.Errorf("%s: %v", mount, origin)
	}
}

// flattenYAML reads a YAML file into a map with dotted keys.
func flattenYAML(t *testing.T, file string, into map[string][]string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var document any
	if err := yaml.Unmarshal(text, &document); err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	flatten("", document, into)
}

func flatten(key string, value any, into map[string][]string) {
	switch value := value.(type) {
	case map[string]any:
		for name, child := range value {
			flatten(strings.TrimPrefix(key+"."+name, "."), child, into)
		}
	case []any:
		for _, child := range value {
			flatten(key, child, into)
		}
	case nil:
		into[key] = append(into[key], "")
	default:
		into[key] = append(into[key], fmt.Sprint(value))
	}
}

// A check that failed for overload would move the HLS viewers of a full edge.
func TestHTTPChecksExcludeOverload(t *testing.T) {
	for file, check := range map[string]string{"haproxy/haproxy.cfg": "http-check send", "chart/values.yaml": "exclude:"} {
		text, err := os.ReadFile(file)
		if err != nil || !strings.Contains(string(text), check) {
			t.Fatalf("%s has no %q: %v", file, check, err)
		}
		for line := range strings.Lines(string(text)) {
			if strings.Contains(line, check) && !strings.Contains(line, "overload") {
				t.Errorf("%s: %s", file, line)
			}
		}
	}
}

// A run would depend on the phase of the checks, so this calculates the worst one.
func TestHAProxyChecksOutlastNetworkBreak(t *testing.T) {
	text, err := os.ReadFile("haproxy/haproxy.cfg")
	if err != nil {
		t.Fatal(err)
	}
	setting := func(name string) string {
		return string(regexp.MustCompile(`(?m)^[^#\n]* ` + name + ` (\w+)`).FindSubmatch(text)[1])
	}
	duration := func(name string) time.Duration {
		d, _ := time.ParseDuration(setting(name))
		return d
	}
	fall, _ := strconv.Atoi(setting("fall"))
	inter, fast, repeats := duration("inter"), duration("fastinter"), time.Duration(fall-1)
	connect := min(inter, duration("timeout connect"))
	const slack = 200 * time.Millisecond // of the kernel's timers
	var lastSYN time.Duration
	for 2*lastSYN+time.Second+slack < connect { // RFC 6298 §5.5
		lastSYN = 2*lastSYN + time.Second
	}
	if survived := repeats*(connect+fast) + lastSYN; survived < 6*time.Second+slack {
		t.Errorf("a break of %v takes an edge down", survived)
	}
	check := max(connect, duration("timeout check"))
	if released := inter + check + repeats*(fast+check); released > 12*time.Second-slack {
		t.Errorf("the viewers of a lost edge stay for %v", released)
	}
}
