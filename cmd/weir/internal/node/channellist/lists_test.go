package channellist

import (
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/config/source"
	"weir/proxy/proxytest"
)

func TestFileIsReloadedWhenItChanges(t *testing.T) {
	file := proxytest.File(t, "tv.m3u", []byte("http://a\n"))
	synctest.Test(t, func(t *testing.T) {
		var channels atomic.Int64
		publish := func(targets map[string]string, _ ...source.List) { channels.Store(int64(len(targets))) }
		l := New(publish, proxytest.Logger(t))
		proxytest.Background(t, l.Run)
		l.Configure(Options{"/tv=" + file}, time.Minute)
		for _, step := range []struct {
			list string
			want int64
		}{{"http://a\nhttp://b\n", 2}, {"", 2}, {"http://c\n", 1}} {
			proxytest.Must(t, os.WriteFile(file, []byte(step.list), 0o600))
			proxy.Sleep(t.Context(), 5*pollInterval)
			if got := channels.Load(); got != step.want || (l.Ready() != nil) != (step.list == "") {
				t.Errorf("%q: %d channels, ready: %v", step.list, got, l.Ready())
			}
		}
		if l.Configure(nil, time.Minute); channels.Load() != 0 {
			t.Error("a removed list keeps its channels")
		}
	})
}
