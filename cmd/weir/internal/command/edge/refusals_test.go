//go:build e2e

package edge

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

// wantRefusal checks that a configuration has an error with the text want, or none if that is empty.
func wantRefusal(t *testing.T, text, want string, args ...string) {
	t.Helper()
	c, err := parseConfigText(t, text, args...)
	got := strings.Join(c.allErrors(err), "\n")
	if !strings.Contains(got, want) || (got == "") != (want == "") || strings.Contains(got, "hush") {
		t.Errorf("%q with %q: errors %q, want %q", text, args, got, want)
	}
}

func TestSecondDocumentIsAnError(t *testing.T) {
	wantRefusal(t, "http: :1\n---\nadmin.token: hush", "line 2: a second YAML document")
	wantRefusal(t, "http: :1\n---\n---\nadmin.token: hush", "remove the ---")
	wantRefusal(t, "http: :1\n---\na: b\nc: [hush", "line")
	wantRefusal(t, "---\nhttp: :1\n---\n# rtsp: :2\n", "")
}

func TestLiteralReferenceIsNoSecret(t *testing.T) {
	t.Setenv("TOKEN", "hush-hush-hush")
	wantRefusal(t, "admin.token: ${TOKEN}", `line 1: admin.token: ${...} is taken literally; add "expand: true"`)
	wantRefusal(t, "admin.metrics-token: a${file:b}", "expand: true")
	wantRefusal(t, "srt.passphrase: /live=${PASSPHRASE}", "expand: true")
	wantRefusal(t, "", "expand: true", "-admin.token", "${TOKEN}")
	wantRefusal(t, "", "expand: true", "-admin.token", "${TOKEN:?is missing}")
	wantRefusal(t, "admin.token: ${admin-token}", "expand: true")
	wantRefusal(t, "expand: true\nadmin.token: ${TOKEN}", "")
	wantRefusal(t, "expand: false\nadmin.token: a${b}c", "")
	wantRefusal(t, "admin.token: a${-b\nadmission.realm: ${TOKEN}", "")
	wantRefusal(t, "", "", "-admin.token", "a${b}c")
	t.Setenv("WEIR_ADMIN_TOKEN", "${TOKEN}")
	wantRefusal(t, "", "WEIR_ADMIN_TOKEN: -admin.token: the secret would be the text")
}

func TestUnknownAccessVariableIsAnError(t *testing.T) {
	f := func(name, value, text, want string) {
		t.Helper()
		t.Setenv(name, value)
		wantRefusal(t, text, want)
		t.Setenv(name, "")
	}
	f("WEIR_ADMISSION_KEY", "hush", "", "did you mean WEIR_ADMISSION_KEYS")
	for _, name := range []string{"WEIR_ADMIN_SECRET", "WEIR_TLS_CA", "WEIR_RULES"} {
		f(name, "hush", "# admin.token: ${"+name+"}", name+" matches no flag")
		f(name, "hush", "expand: true\nadmin.token: ${"+name+"}", "")
	}
	f("WEIR_ADMIN_PORT", "tcp://10.0.0.1:9090", "", "")
	f("WEIR_SPLITER_LINGER", "3s", "", "")
}

func TestDenialOfNothingIsAnError(t *testing.T) {
	regexps := []string{"/~ .key", "/*.(key|pem)", "/*.key$", "/paid/.*", "/paid/(.*)", "/^~ /paid", "/[0-9]+"}
	for _, path := range regexps {
		wantRefusal(t, fmt.Sprintf("rule: %q", path+"#status=403"), "would deny nothing")
		wantRefusal(t, fmt.Sprintf("rule: %q", path+"#referer=example.com"), "would deny nothing")
		wantRefusal(t, fmt.Sprintf("rule: %q", path+"#ttl=0"), "")
	}
	for _, path := range []string{"/*.{key,pem}", "/.*", "/Alien (1979)", "/Films [A-Z]", "/{ID}", "/~ann", "/C++"} {
		wantRefusal(t, fmt.Sprintf("rule: %q", path+"#status=403"), "")
	}
	wantRefusal(t, `rule: "/app/%2E*#status=404"`, "")
}

func TestWildcardInPassphraseIsAnError(t *testing.T) {
	wantRefusal(t, "srt: :8890\nsrt.passphrase: {/live/*: hush-hush-hush}", "name the folder")
	wantRefusal(t, "srt: :8890\nsrt.passphrase: /live/=hush*hush*hush", "")
}

func TestCredentialRuleMustNotStandAlone(t *testing.T) {
	dir := t.TempDir()
	keys := "admission.keys: " + proxytest.File(t, "keys", []byte("k "+strings.Repeat("5a", 32))) + "\n"
	f := func(text, want string) {
		t.Helper()
		wantRefusal(t, "rule: /a#credential=sig\n"+strings.ReplaceAll(text, "DIR", dir), want)
	}
	const camera = "source: {/a/cam: 'rtsp://localhost'}\n"
	f(camera, "does not guard /a/cam,")
	f("origin: file://DIR", "does not guard /a,")
	f("origin: file://DIR#path=/a/b", "does not guard /a/b,")
	f("vod: {/a/*: 'DIR/*.mp4'}", "does not guard /a,")
	f("origin: file://DIR#path=/b\nrule: /*.ts#credential=sig", "does not guard /b/*.ts,")
	f(camera+keys+"admission.anonymous: /", "set credential=off there")

	f("source: {/ab: 'rtsp://localhost'}", "")
	f("origin: ['file://DIR', 'http://localhost#path=/a']", "")
	f(camera+"rule: /a/cam#credential=off", "")
	f(camera+"rule: /a/cam#status=403", "")
	f(camera+keys, "")
	f(camera+keys+"admission.anonymous: /a/cam", "")
	f(camera+"admission.allow: 10.0.0.0/8", "")
}

func TestSourceOfTheAPINeedsAGuardToo(t *testing.T) {
	const camera = `{"url": "rtsp://127.0.0.1:1/"}`
	n, write := newReloadableNode(t, "rule: /a#credential=sig")
	wantResponse(t, callAdmin(n, "PUT", "/api/v1/sources/a/cam", camera), 400, "does not guard /a/cam")
	wantResponse(t, callAdmin(n, "PUT", "/api/v1/sources/b/cam", camera), 201, "")
	f := func(rules string, isServed bool) {
		t.Helper()
		write("rule: " + rules)
		_, err := n.reloader.reload()
		if err != nil || n.reloader.origins.Source("/b/cam") != isServed {
			t.Errorf("%s: %v, with the sources %q", rules, err, n.reloader.origins.Sources())
		}
	}
	f("/#credential=sig", false)
	f("['/#credential=sig', '/b#credential=off']", true)
}

func TestNumbersAreDecimal(t *testing.T) {
	f := func(text string, args ...string) {
		t.Helper()
		c, err := parseConfigText(t, text, args...)
		proxytest.Must(t, err)
		if got := c.Flags.Lookup("admission.max-viewers").Value.String(); got != "100" {
			t.Errorf("%q with %q: %s viewers", text, args, got)
		}
	}
	for _, number := range []string{"0100", "+00100", "0_100", "1_00", "'0100'", "100"} {
		f("admission.max-viewers: " + number)
	}
	f("", "-admission.max-viewers", "0100")
	t.Setenv("WEIR_ADMISSION_MAX_VIEWERS", "0100")
	f("")
}

func TestBansAreAppended(t *testing.T) {
	file := filepath.Join(t.TempDir(), "sources")
	n, _ := newReloadableNode(t, "source-file: "+file)
	written := int64(0)
	var previous os.FileInfo
	for i := range 200 {
		wantResponse(t, callAdmin(n, "PUT", fmt.Sprint("/api/v1/bans/192.0.2.", i), ""), 204, "")
		info, err := os.Stat(file + ".bans")
		proxytest.Must(t, err)
		if !os.SameFile(info, previous) {
			written += info.Size()
		}
		previous = info
	}
	if written > 3*previous.Size() {
		t.Errorf("%d bytes were rewritten for a file of %d", written, previous.Size())
	}
	n, _ = newReloadableNode(t, "source-file: "+file)
	wantResponse(t, callAdmin(n, "GET", "/api/v1/bans", ""), 200, `"total":200`)
}
