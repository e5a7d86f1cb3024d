//go:build e2e

package edge

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

// parseConfigText parses an edge's configuration from YAML text and further flags.
func parseConfigText(t testing.TB, text string, args ...string) (*Config, error) {
	t.Helper()
	name := filepath.Join(t.TempDir(), "weir.yaml")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c := NewConfig("weir")
	return c, c.Parse(append([]string{"-config", name}, args...))
}

// A flag gets the literal text of a value, even if YAML would read it as a number or a boolean.
func TestConfigKeepsValuesVerbatim(t *testing.T) {
	f := func(text, flag, want string) {
		t.Helper()
		c, err := parseConfigText(t, text)
		if err != nil {
			t.Errorf("%q: %v", text, err)
		} else if got := c.Flags.Lookup(flag).Value.String(); got != want {
			t.Errorf("%q: -%s is %q, want %q", text, flag, got, want)
		}
	}
	for _, token := range []string{
		"0123456", "0x1F", "1_000", "yes", "off", "True", "1.10", "1e5", ".5", "2024-01-02", "12:30:45",
		"123456789012345678901234567890",
	} {
		f("admin.token: "+token, "admin.token", token)
		f("admission.jwt-audience: "+token, "admission.jwt-audience", token)
	}
	f("admission.tokens: [yes, 010]", "admission.tokens", "yes,010")
	for _, key := range []string{"cluster.name", "admin.token", "admission.jwt-audience", "admission.jwt-issuer"} {
		f(key+": null", key, "")
		f(key+": Null", key, "")
	}
	f(`admin.token: "null"`, "admin.token", "null")
	f("admin.token: !!str 0123", "admin.token", "0123")
	f(`admin.token: "yes "`, "admin.token", "yes ")
	f("admin.token: |-\n  two\n  lines", "admin.token", "two\nlines")
	f("admission.cluster: off", "admission.cluster", "off")
	f("admission.hook-fail-open: yes", "admission.hook-fail-open", "true")
	f("admission.max-viewers: 1_000", "admission.max-viewers", "1000")
	f("admission.max-viewers: 1e3", "admission.max-viewers", "1000")
	f("admission.rate: 1.50", "admission.rate", "1.5")
	f("splitter.linger: 0", "splitter.linger", "0s")
	f("http:", "http", "")
	f("http: ~", "http", "")
	f("http: null", "http", "")
	f(`http: ""`, "http", "")
	f("admin.token:", "admin.token", "")
	f("# nothing\n", "http", ":8080")
	f("", "http", ":8080")
	f("---\nhttp: :1\n---\n", "http", ":1")
	f("WEIR_HTTP: :1", "http", ":1")
}

// A repeatable flag gets every value, from repeated keys and from lists.
func TestConfigCollectsRepeatedKeys(t *testing.T) {
	f := func(text, flag, want string) {
		t.Helper()
		c, err := parseConfigText(t, text)
		if err != nil {
			t.Errorf("%q: %v", text, err)
		} else if got := c.Flags.Lookup(flag).Value.String(); got != want {
			t.Errorf("%q: -%s is %q, want %q", text, flag, got, want)
		}
	}
	f("origin: http://a\norigin: http://b", "origin", "http://a http://b")
	f("origin: [http://a, http://b]\norigin: http://c", "origin", "http://a http://b http://c")
	f("origin:\n- http://a#path=/x,max=3\n- http://b", "origin", "http://a http://b")
	f("origin: |\n  http://a\n  http://b\n", "origin", "http://a http://b")
	f("origin: http://a\nWEIR_ORIGIN: http://b", "origin", "http://a http://b")
	f("admission.deny: 127.0.0.1\nadmission.deny: 192.0.2.0/24", "admission.deny", "127.0.0.1,192.0.2.0/24")
	f("admission: {deny: 127.0.0.1}\nadmission:\n  deny: [192.0.2.0/24]", "admission.deny", "127.0.0.1,192.0.2.0/24")
	f("trusted-proxies: [10.0.0.1, 10.0.0.2]", "trusted-proxies", "10.0.0.1/32,10.0.0.2/32")
	f("mode: [cache, passthrough]", "mode", "cache,passthrough")
	f("mode: cache\nmode: passthrough", "mode", "cache,passthrough")
	f("mode: [cache]", "mode", "cache")
	f("admission.class: [gold=100, silver=85]", "admission.class", "gold=100,silver=85")
	f("admission.jwt-algorithms: [RS256, ES256]", "admission.jwt-algorithms", "RS256,ES256")
	f("cache.ignore-query: [a, b]", "cache.ignore-query", "a,b")
	f("origin.failover: [live, vod]", "origin.failover", "live,vod")
	f("udpxy: [239.1.0.0/16, 239.2.0.0/16#interface=eth1]", "udpxy",
		"239.1.0.0/16,239.2.0.0/16#interface=eth1")
	f("vod.rtsp-buffer: [2m, 1GiB]", "vod.rtsp-buffer", "2m0s,1GiB")
	f("http: :1\nhttp: :1", "http", ":1")
	f("http: [':1']", "http", ":1")
	f("origin: &o http://a\nsource: /x=rtsp://a\nadmission.hook: *o", "admission.hook", "http://a")
	f("admission: {<<: {max-viewers: 3, rate: 2}, max-viewers: 4}", "admission.max-viewers", "4")
	f("admission: {max-viewers: 4, <<: [{max-viewers: 3}, {rate: 2}]}", "admission.rate", "2")
	f("admission: {<<: [{max-viewers: 3}, {max-viewers: 4}]}", "admission.max-viewers", "3")
}

// A single-valued flag takes the last value. The warning about that reveals no value.
func TestConfigWarnsOfIgnoredValues(t *testing.T) {
	f := func(text, flag, want, warning string) {
		t.Helper()
		c, err := parseConfigText(t, text)
		if err != nil {
			t.Errorf("%q: %v", text, err)
			return
		}
		if got := c.Flags.Lookup(flag).Value.String(); got != want {
			t.Errorf("%q: -%s is %q, want %q", text, flag, got, want)
		}
		if got := strings.Join(c.Ignored, "; "); !strings.Contains(got, warning) || (got == "") != (warning == "") ||
			strings.Contains(got, "hush") {
			t.Errorf("%q: warned of %q, want %q", text, got, warning)
		}
	}
	f("http: :1\n\nhttp: :2", "http", ":2", "http takes one value: using line 3")
	f("http: [':1', ':2']", "http", ":2", "http takes one value")
	f("http: :1\nhttp:", "http", "", "http takes one value")
	f("admin.token: hush\nadmin.token: hush2", "admin.token", "hush2", "admin.token takes one value")
	f("admission.realm: a\u00a0", "admission.realm", "a\u00a0", "line 1: a no-break space")
	f("admission.realm: a\u00a0b # c:\u00a0d", "admission.realm", "a\u00a0b", "")
	f("admission.realm: 'a\u00a0'", "admission.realm", "a\u00a0", "")
	f("http: :1\nhttp: :1", "http", ":1", "")
	f("http: :1\n<<: {http: ':2'}", "http", ":1", "")
	f("---\nhttp: :1\n...\n--- {}\n", "http", ":1", "")
	f("http: :1\n---\n# no more\n", "http", ":1", "")
}

func TestConfigErrorsHideSecrets(t *testing.T) {
	f := func(text string, want ...string) {
		t.Helper()
		_, err := parseConfigText(t, text)
		if err == nil {
			t.Errorf("%q is accepted", text)
			return
		}
		for _, w := range append(want, "weir.yaml: ") {
			if !strings.Contains(err.Error(), w) || strings.Contains(err.Error(), "hush") {
				t.Errorf("%q: %v, want %q, and no secret", text, err, want)
			}
		}
	}
	f("http: :1\nadmin.token: !hush", "line 2: a value that begins with ! must be quoted")
	f("admin:\n\ttoken: hush", "line 2 is indented with a tab")
	f("admin:\n\u00a0\u00a0token: hush", "line 2: a no-break space", "U+00A0")
	f("http: :1\nadmin.token:\u00a0hush", "line 2: a no-break space")
	f("origin:\n-\u202fhttp://u:hush@h", "line 2: a no-break space", "U+202F")
	f("```yaml\nadmin.token: hush\n```", "line 1: a Markdown fence", "line 3: a Markdown fence")
	f("admin.token: hush\n~~~\n", "line 2: a Markdown fence")
	f("\tadmin.token: hush", "line 1 is indented with a tab")
	f("admin.token: !hush hush", "line 1: a value that begins with ! must be quoted")
	f("http: :1\nadmin.token: !hush!hush", "line 2: a value that begins with ! must be quoted")
	f("http: :1\nadmin.token: &hush", "line 2: a value that begins with & must be quoted")
	f("http: :1\nadmin.token: *hush", "line 2: a value that begins with * must be quoted")
	f("admission.tokens: [*hush]", "line 1: a value that begins with * must be quoted")
	f("source:\n  rtsp://me:hush@10.0.0.9/stream1: /cam/door",
		`line 2: source is a map; write each entry as "/PATH: URL"`)
	f("rtsp://me:hush@10.0.0.9/stream1: /cam/door", "line 1: the text before the colon is not an option name")
	f("admin.token: {hush}", "line 1: admin.token cannot have nested keys")
	f("admin.tokn: 1", `unknown option "admin.tokn": did you mean admin.token?`)
	f("http: :1\nno.such: 1", "line 2", `unknown option "no.such"`)
	f("\nsplitter.linger: 10", "line 2: -splitter.linger 10: missing unit")
	f("http: :1\nno.such: 1\nadmission.max-viewers: many", "weir.yaml: line 2: ",
		"weir.yaml: line 3: -admission.max-viewers: must be a whole number")
	f("origin:http://a", "line 1: must be KEY: VALUE")
	f("# caf\xe9\nhttp: :1", "line 1 is not valid UTF-8")
	f("http: :1\n  rtsp: :2", "line 2")
	f("origin: &a [*a]", "more than")
	f("origin: &a {b: *a}", "more than")
	f("origin: http://a\n#"+strings.Repeat("x", 4<<20), "4 MiB")
}

// The file parses the same with any byte order mark, encoding and line ending that editors produce.
func TestConfigEncodings(t *testing.T) {
	for as, text := range proxytest.TextEncodings("http: :1\nadmission.realm: Café\n") {
		c, err := parseConfigText(t, string(text))
		if err != nil || c.Front.HTTP != ":1" || c.Admission.Realm != "Café" {
			t.Errorf("%s: %v, http %q, realm %q", as, err, c.Front.HTTP, c.Admission.Realm)
		}
	}
}

// The command line replaces the file's values, even for a repeatable flag.
func TestCommandLineOverridesFile(t *testing.T) {
	c, err := parseConfigText(t, "origin: [http://a, http://b]\nhttp: :1", "-origin", "http://c")
	if got := c.Flags.Lookup("origin").Value.String(); err != nil || got != "http://c" || c.Front.HTTP != ":1" {
		t.Errorf("origin %q, http %q, %v", got, c.Front.HTTP, err)
	}
}

func TestSourcesOfFlagTakePrecedence(t *testing.T) {
	f := func(text, want string, args ...string) {
		t.Helper()
		c, err := parseConfigText(t, text, args...)
		if got := c.Flags.Lookup("trusted-proxies").Value.String(); err != nil || got != want {
			t.Errorf("%q %q: -trusted-proxies is %q, %v; want %q", text, args, got, err, want)
		}
		if unknown := c.UnknownEnvVars(os.Environ()); slices.Contains(unknown, "WEIR_TRUSTED_PROXIES") {
			t.Errorf("unknown variables: %q", unknown)
		}
	}
	const a, b, both = "10.0.0.1/32", "10.0.0.2/32", "10.0.0.1/32,10.0.0.2/32"
	f("", both, "-trusted-proxies", a, "-trusted-proxies", b)
	f("trusted-proxies: "+a+"\ntrusted-proxies: "+b, both)
	f("WEIR_TRUSTED_PROXIES: "+a, a)
	f("trusted-proxies: "+a, b, "-trusted-proxies", b)
	t.Setenv("WEIR_TRUSTED_PROXIES", a)
	f("trusted-proxies: "+b, a)
	f("", b, "-trusted-proxies", b)
}
