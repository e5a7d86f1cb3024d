package protocol

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/splitter/internal/format/flv"
	"weir/splitter/internal/output/push"
	"weir/splitter/internal/protocol/rtmp"
	"weir/splitter/internal/transport/multicast"
)

// ConnectOrigin is that of publish.Config. Only RTMP origins take publishers.
func ConnectOrigin(ctx context.Context, l *proxy.Link, data *flv.DataRelay) (push.OriginSession, error) {
	return rtmp.ConnectOrigin(ctx, l, data)
}

// ParsePushes parses a list of PATH=URL#options entries. Its errors contain no stream keys.
func ParsePushes(list string) ([]push.Rule, error) {
	return push.ParseRules(multicast.SplitPushes(list), parsePushURL)
}

// PushOptions returns the options of the pushes of all protocols.
func PushOptions() pathrule.Options {
	all := new(push.Rule).Options()
	for _, r := range protocols {
		all = append(all, r.options...)
	}
	return all
}

// RedactPushes returns a list of pushes in which those to servers have only the scheme and the host of their URL.
func RedactPushes(list string) string {
	entries := multicast.SplitPushes(list)
	for i, entry := range entries {
		entries[i] = push.Redact(entry)
	}
	return strings.Join(entries, " ")
}

// parsePushURL implements push.ParseFunc for all protocols.
func parsePushURL(u *url.URL, options string) (push.Target, error) {
	var schemes []string
	for _, r := range protocols {
		if parse := r.pushes[u.Scheme]; parse != nil {
			return parse(u, options)
		}
		schemes = append(schemes, slices.Sorted(maps.Keys(r.pushes))...)
	}
	return nil, fmt.Errorf("the URL must begin with one of %s://", strings.Join(schemes, ":// "))
}

// newPushManager returns the manager of all pushes. It has no rules yet.
func newPushManager(e *Dependencies, s *Servers) *push.Manager {
	m := push.NewManager(push.Config{
		Feeds: e.Feeds, Publishers: e.Publishers, Elector: e.Elector, Events: e.Feeds.States.Events, Log: e.Log,
		Parse: parsePushURL, Released: e.Estate.Released(),
		Prepare: func(t push.Target) {
			for _, prepare := range s.preparePush {
				prepare(t)
			}
		},
	})
	e.Feeds.AddStatusProvider(m)
	e.Metrics.MustRegister(m)
	return m
}
