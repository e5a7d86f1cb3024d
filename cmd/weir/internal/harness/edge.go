//go:build e2e

package harness

import (
	"context"
	"flag"
	"os/exec"
	"testing"

	"go.uber.org/zap"

	"weir/cache"
	"weir/cmd/weir/internal/command/edge"
	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
	"weir/proxy/traffic/builtin"
	"weir/proxy/traffic/uplink"
	"weir/splitter"
)

// StartEdge runs an RTSP origin and an edge with further flags in the test process, until the test ends. A long
// -splitter.write-timeout keeps slow viewers connected.
func StartEdge(t testing.TB, more ...string) (*edge.Node, *origintest.Origin) {
	t.Helper()
	origin := edgetest.Origin(t, origintest.Options{})
	return StartNode(t, append([]string{"-splitter.write-timeout", "1m", "-origin", origin.URL()}, more...)...), origin
}

// StartNode runs an edge in the test process until the test ends. By default it serves only RTSP, on free ports.
func StartNode(t testing.TB, flags ...string) *edge.Node {
	t.Helper()
	ports := []string{"-rtsp", "127.0.0.1:0", "-splitter.udp", "127.0.0.1:0", "-http", "", "-admin", "127.0.0.1:0"}
	return RunNode(t, proxytest.Logger(t), append(ports, flags...)...)
}

// RunNode is like StartNode with exactly the given flags and logger.
func RunNode(t testing.TB, log *zap.Logger, flags ...string) *edge.Node {
	t.Helper()
	c := edge.NewConfig("weir")
	flags = append([]string{"-splitter.audio-conversions=0"}, flags...) // a test that needs ffmpeg says so
	proxytest.Must(t, c.Parse(flags))
	n, err := edge.New(c, log, zap.NewAtomicLevelAt(log.Level()))
	proxytest.Must(t, err)
	proxytest.Background(t, func(ctx context.Context) error { return n.Run(ctx, nil) })
	return n
}

// StartCacheEdge runs a caching edge in front of an HTTP origin until the test ends, and returns its URL. With -direct,
// it returns the origin's URL.
func StartCacheEdge(t testing.TB, origin string, more ...string) (url string) {
	t.Helper()
	if *Direct {
		return origin
	}
	flags := []string{"-mode", "cache", "-http", "127.0.0.1:0", "-rtsp", "", "-admin", "127.0.0.1:0",
		"-origin", origin, "-cache.memory", "512MiB", "-drain.delay", "0s"}
	n := RunNode(t, proxytest.Logger(t).WithOptions(zap.IncreaseLevel(zap.InfoLevel)), append(flags, more...)...)
	return "http://" + n.Front.HTTPAddr().String()
}

// StartCacheMode runs the cache mode, without listeners, until the test ends.
func StartCacheMode(t testing.TB, env proxy.Env, flags ...string) proxy.Mode {
	t.Helper()
	fs := flag.NewFlagSet("cache", flag.ContinueOnError)
	build := cache.Flags(fs)
	proxytest.Must(t, fs.Parse(flags))
	m, err := build(builtin.Env{Env: env, Origins: proxy.NoOrigins{}, Uplink: uplink.New()})
	proxytest.Must(t, err)
	proxytest.Background(t, m.Run)
	return m
}

// OnlyFeed returns the status of the edge's only live feed. It returns the zero value if the edge has no feed or
// several.
func OnlyFeed(n *edge.Node) (f splitter.FeedStatus) {
	for _, p := range n.Parts {
		if st, ok := p.Part.Status().(splitter.Status); ok && len(st.Feeds) == 1 {
			f = st.Feeds[0]
		}
	}
	return f
}

// WeirCache returns a function that builds the command for a cache-only edge that listens on addr.
func WeirCache(binary, origin string, flags ...string) func(addr string) *exec.Cmd {
	return func(addr string) *exec.Cmd {
		return exec.Command(binary, append([]string{"-mode", "cache", "-origin", origin, "-http", addr, "-rtsp", "",
			"-admin", "127.0.0.1:0", "-log.level", "warn", "-drain.delay", "0s"}, flags...)...)
	}
}
