//go:build e2e

package edge

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"weir/proxy/proxytest"
)

// inDirWithFiles changes to a directory with the files that the configurations of these tests name.
func inDirWithFiles(t *testing.T) {
	t.Chdir(filepath.Dir(proxytest.File(t, "a file", []byte("- /vod/a\n"))))
}

func TestSyntaxWithoutMeaningGetsAWarning(t *testing.T) {
	inDirWithFiles(t)
	for text, want := range map[string]string{
		"source: {/cam/*: 'rtmp://h/live/*'}":          "-source /cam/*: .* use -origin",
		"origin: [{url: 'http://h', paths: [/cam/*]}]": "-origin /cam/*: .* name the folder",
		"origin: 'http://h#max=1,path=/cam/*'":         "-origin /cam/*: .* name the folder",
		"admission.anonymous: [/a, /cam/*]":            "-admission.anonymous /cam/*: .* name the folder",
		"front.poster: {/cam/*: a file}":               "-front.poster /cam/*: .* name the folder",
		"m3u: {/cam/*: 'http://h/list'}":               "-m3u /cam/*: .* name the folder",
		"channel: {/cam/*: a file}":                    "-channel /cam/*: .* without",
		"rule: {'/*.(ts|m4s)': {ttl: 1h}}":             "no regular expressions",
		"rule: {/: {https-only: true}}":                "set -https",
		"origin: 'http://h#header=X-IP: $remote_addr'": "X-IP .* X-Forwarded-For",
		"origin: file:///no/such/folder":               "folder serves nothing for now: no such file",
		"source: {/cam: 'rtsp://u:*@h/*'}":             "^$",
		"vod: {/cam/*: 'http://h/*.mp4'}":              "^$",
	} {
		got := strings.Join(validConfig(t, text).warnings(), "\n")
		if !regexp.MustCompile(strings.ReplaceAll(want, "/*", `/\*`)).MatchString(got) {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}
