package harness

import (
	"context"
	"flag"
	"os/exec"
	"testing"

	"go.uber.org/zap"

	"weir/cache"
	"weir/cmd/weir/internal/edge"
	"weir/proxy"
	"weir/proxy/origintest"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/splitter"
)

// startEdge runs an edge, with more flags, and its origin in this process until
// the test ends. Viewers who are slow on a busy machine stay.
func StartEdge(t testing.TB, more ...string) (*edge.Node, *origintest.Origin) {
	t.Helper()
	origin := edgetest.Origin(t, origintest.Options{})
	return StartNode(t, append([]string{"-splitter.lag", "1m", "-origin", origin.URL()}, more...)...), origin
}

// startNode runs a node for RTSP until the test ends, on free ports.
func StartNode(t testing.TB, flags ...string) *edge.Node {
	t.Helper()
	ports := []string{"-rtsp", "127.0.0.1:0", "-splitter.udp", "127.0.0.1:0", "-http", "", "-admin", "127.0.0.1:0"}
	return RunNode(t, proxytest.Logger(t), append(ports, flags...)...)
}

// runNode runs a node with these flags alone, in this process, until the test ends.
func RunNode(t testing.TB, log *zap.Logger, flags ...string) *edge.Node {
	t.Helper()
	c := edge.NewConfig("weir")
	proxytest.Must(t, c.Parse(flags))
	n, err := edge.New(c, log, zap.NewAtomicLevelAt(log.Level()))
	proxytest.Must(t, err)
	proxytest.Background(t, func(ctx context.Context) error { return n.Run(ctx, nil) })
	return n
}

// edgeOf runs an edge that caches what an HTTP origin has until the test ends,
// and returns its URL: with -direct, the origin's own.
func StartCacheEdge(t testing.TB, origin string, more ...string) (url string) {
	t.Helper()
	if *Direct {
		return origin
	}
	flags := []string{"-mode", "cache", "-http", "127.0.0.1:0", "-rtsp", "", "-admin", "127.0.0.1:0",
		"-origin", origin, "-cache.memory", "512MiB", "-drain.notice", "0s"}
	n := RunNode(t, proxytest.Logger(t).WithOptions(zap.IncreaseLevel(zap.InfoLevel)), append(flags, more...)...)
	return "http://" + n.Front.HTTPAddr().String()
}

// cacheMode runs the cache until the test ends, with no sockets of its own.
func StartCacheMode(t testing.TB, env proxy.Env, flags ...string) proxy.Mode {
	t.Helper()
	fs := flag.NewFlagSet("cache", flag.ContinueOnError)
	build := cache.Flags(fs)
	proxytest.Must(t, fs.Parse(flags))
	m, err := build(env)
	proxytest.Must(t, err)
	proxytest.Background(t, m.Run)
	return m
}

// feedOf is what a node's status says of the demo's stream.
func OnlyFeed(n *edge.Node) (f splitter.FeedStatus) {
	for _, p := range n.Parts {
		if st, ok := p.Part.Status().(splitter.Status); ok && len(st.Feeds) == 1 {
			f = st.Feeds[0]
		}
	}
	return f
}

func WeirCache(binary, origin string, flags ...string) func(addr string) *exec.Cmd {
	return func(addr string) *exec.Cmd {
		return exec.Command(binary, append([]string{"-mode", "cache", "-origin", origin, "-http", addr, "-rtsp", "",
			"-admin", "127.0.0.1:0", "-log.level", "warn", "-drain.notice", "0s"}, flags...)...)
	}
}
