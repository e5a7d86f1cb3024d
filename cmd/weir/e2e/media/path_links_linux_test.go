//go:build e2e

package media

import (
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

func TestPlayersOpenPathLinks(t *testing.T) {
	t.Parallel()
	proxytest.Need(t, "cvlc", "vlc-bin vlc-plugin-base")
	for way, folder := range harness.StartPathLinks(t) {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			playVLC(t, folder+"plain.m3u8")
			proxytest.Must(t, harness.PlayFFmpeg(t, folder+"ts.m3u8", ""))
		})
	}
}
