package protocol

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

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
	for _, entry := range multicast.SplitPushes(list) {
		if !isServerPush(entry) {
			udp = append(udp, entry)
		} else if p, err := parseServerPush(entry); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", RedactPushes(entry), err))
		} else {
			all.Servers = append(all.Servers, p)
		}
	}
	all.UDP, err = multicast.ParsePushes(strings.Join(udp, " "))
	return all, errors.Join(append(errs, err)...)
}

func isServerPush(entry string) bool {
	_, target, _ := strings.Cut(entry, "=")
	scheme, _, ok := strings.Cut(target, "://")
	return ok && scheme != "udp" && scheme != "rtp"
}

func parseServerPush(entry string) (p ServerPush, err error) {
	path, target, _ := strings.Cut(entry, "=")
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
		path, target, _ := strings.Cut(entry, "=")
		target, _, _ = strings.Cut(target, "#")
		if entries[i] = path + "=***"; strings.Count(target, "@") == 0 { // a password may look like a host
			if u, err := url.Parse(target); err == nil {
				entries[i] = path + "=" + u.Scheme + "://" + u.Host
			}
		}
	}
	return strings.Join(entries, " ")
}

// serveServerPushes adds a runner for each push to a server.
func serveServerPushes(e *Dependencies, s *Servers) {
	for _, to := range e.Pushes.Servers {
		p := push.New(push.Config{Feeds: e.Feeds, Elector: e.Elector, Log: e.Log}, to.Path, to.Target)
		e.Feeds.AddStatusProvider(p)
		s.runners = append(s.runners, p.Run)
	}
}
