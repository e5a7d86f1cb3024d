//go:build e2e

package edge

import (
	"flag"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

func TestHiddenValuesAreReported(t *testing.T) {
	f := func(text, want string, args ...string) {
		t.Helper()
		c, err := parseConfigText(t, text, args...)
		proxytest.Must(t, err)
		got := strings.Join(c.warnings(), "\n")
		if !strings.HasSuffix(got, want) || (got == "") != (want == "") || strings.Contains(got, "secret") {
			t.Errorf("%q with %q: warnings %q, want %q", text, args, got, want)
		}
	}
	f("http: :80\norigin: http://u:secret@a", "weir.yaml, line 2: origin has no effect, because the command line sets it",
		"-origin=http://b")
	f("origin: http://a", "", "-http=:80")
	f("origin: []", "", "-origin=http://b")
	f("http: :80", "", "-http=:80")
	t.Setenv("WEIR_ADMISSION_MAX_VIEWERS", "5")
	f("admission: {max-viewers: 9}", "admission.max-viewers has no effect, because WEIR_ADMISSION_MAX_VIEWERS sets it")
}

func TestFalseMeansOff(t *testing.T) {
	f := func(name, text, word, boolean string) {
		t.Helper()
		want := validConfig(t, strings.Replace(text, "WORD", word, 1)).Flags.Lookup(name).Value
		got := validConfig(t, strings.Replace(text, "WORD", boolean, 1)).Flags.Lookup(name).Value
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v for %s, but %v for %s", text, got, boolean, want, word)
		}
	}
	NewConfig("weir").Flags.VisitAll(func(declared *flag.Flag) {
		placeholder, _ := flag.UnquoteUsage(declared)
		for word, boolean := range map[string]string{"on": "true", "off": "false"} {
			if slices.Contains(strings.Split(placeholder, "|"), word) {
				f(declared.Name, declared.Name+": WORD", word, boolean)
			}
		}
	})
	f("origin.failover", "origin: {failover: WORD}", "off", "false")
	for _, option := range []string{"status", "redirect", "referer", "credential"} {
		f("rule", "rule: {/open/: {"+option+": WORD}}", "off", "false")
	}
	f("origin", "origin: [{url: 'http://a', probe: WORD}]", "off", "false")
	f("source", "source: {/a: {url: 'rtsp://a', audio: [WORD]}}", "off", "false")
	f("source", "source: {/a: {url: 'rtsp://a', name: WORD}}", `"false"`, "false")
}

// The chart rolls its pods for exactly the flags that do not reload.
func TestChartKnowsReloadableFlags(t *testing.T) {
	text, err := os.ReadFile("../../../../../deploy/chart/templates/_helpers.tpl")
	proxytest.Must(t, err)
	pattern := func(variable string) *regexp.Regexp {
		return regexp.MustCompile(string(regexp.MustCompile(variable + " := `(.*)`").FindSubmatch(text)[1]))
	}
	reloads, restarts := pattern("reloads"), pattern("restarts")
	NewConfig("weir").Flags.VisitAll(func(f *flag.Flag) {
		if got := reloads.MatchString(f.Name) && !restarts.MatchString(f.Name); got != isReloadable(f.Name) {
			t.Errorf("the chart takes %s for reloadable: %v", f.Name, got)
		}
	})
}
