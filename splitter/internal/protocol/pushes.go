package protocol

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"

	"weir/proxy"
	"weir/splitter/internal/push"
	"weir/splitter/multicast"
)

// Pushes holds the parsed value of -push.
type Pushes struct {
	UDP     []multicast.PushTarget
	Servers []ServerPush
}

// A ServerPush is a push whose scheme is in the pushes of a registration.
type ServerPush struct {
	Path   string
	Target push.Target
}

// ParsePushes parses a list of PATH=URL#options entries. Its errors contain no stream keys.
func ParsePushes(list string) (all Pushes, err error) {
	var udp []string
	var errs []error
	entries := multicast.SplitPushes(list)
	for i, entry := range entries {
		if !isServerPush(entry) {
			udp = append(udp, entry)
		} else if slices.Contains(entries[:i], entry) {
			errs = append(errs, fmt.Errorf("%s: given twice", RedactPushes(entry)))
		} else if p, err := parseServerPush(entry); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", RedactPushes(entry), err))
		} else {
			all.Servers = append(all.Servers, p)
		}
	}
	all.UDP, err = multicast.ParsePushes(strings.Join(udp, " "))
	return all, errors.Join(append(errs, err)...)
}

// isServerPush reports whether an entry has a URL with a scheme other than udp and rtp, even if its path is missing.
func isServerPush(entry string) bool {
	before, _, ok := strings.Cut(entry, "://")
	scheme := before[strings.IndexByte(before, '=')+1:]
	return ok && scheme != "udp" && scheme != "rtp"
}

// cutPush splits an entry that has a URL into its path, which may be missing, and the rest.
func cutPush(entry string) (path, target string) {
	if i := strings.IndexByte(entry, '='); i >= 0 && i < strings.Index(entry, "://") {
		return entry[:i], entry[i+1:]
	}
	return "", entry
}

func parseServerPush(entry string) (p ServerPush, err error) {
	path, target := cutPush(entry)
	target, options, _ := strings.Cut(target, "#")
	u, err := url.Parse(target)
	if err != nil {
		return p, errors.New("not a URL")
	}
	if p.Path, err = proxy.CleanPath(path); err != nil || p.Path == "/" {
		return p, errors.New("must be PATH=URL")
	}
	schemes := []string{"udp://", "rtp://"}
	for _, r := range protocols {
		if parse := r.pushes[u.Scheme]; parse != nil {
			p.Target, err = parse(u, options)
			return p, err
		}
		for _, scheme := range slices.Sorted(maps.Keys(r.pushes)) {
			schemes = append(schemes, scheme+"://")
		}
	}
	return p, fmt.Errorf("the URL must begin with one of %s", strings.Join(schemes, " "))
}

// RedactPushes returns a list of pushes in which those to servers have only the scheme and the host of their URL.
func RedactPushes(list string) string {
	entries := multicast.SplitPushes(list)
	for i, entry := range entries {
		if !isServerPush(entry) {
			continue
		}
		path, target := cutPush(entry)
		target, _, _ = strings.Cut(target, "#")
		if entries[i] = path + "=***"; !strings.Contains(target, "@") { // a password may look like a host
			if u, err := url.Parse(target); err == nil {
				entries[i] = path + "=" + u.Scheme + "://" + u.Host
			}
		}
	}
	return strings.Join(entries, " ")
}

// serverPushes runs the pushes to servers. A server takes one publisher per stream, so in an upgrade the old process
// stops them before the new one starts.
type serverPushes struct {
	all      []*push.Push
	released <-chan struct{} // closed when the previous process has yielded
	yielded  context.Context
	yield    context.CancelFunc
	done     chan struct{}
}

func newServerPushes(e *Dependencies) *serverPushes {
	s := &serverPushes{released: e.Estate.Released(), done: make(chan struct{})}
	s.yielded, s.yield = context.WithCancel(context.Background())
	for _, to := range e.Pushes.Servers {
		p := push.New(push.Config{Feeds: e.Feeds, Elector: e.Elector, Log: e.Log}, to.Path, to.Target)
		e.Feeds.AddStatusProvider(p)
		s.all = append(s.all, p)
	}
	return s
}

func (s *serverPushes) run(ctx context.Context) {
	defer close(s.done)
	defer context.AfterFunc(ctx, s.yield)()
	select {
	case <-s.released:
	case <-s.yielded.Done():
		return
	}
	var wg sync.WaitGroup
	for _, p := range s.all {
		wg.Go(func() { p.Run(s.yielded) })
	}
	wg.Wait()
}

// Yield stops the pushes to servers, and waits until they have disconnected. Run must have been called.
func (s *Servers) Yield() {
	s.pushes.yield()
	<-s.pushes.done
}
