package live

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/monitor/alert"
)

// A stream is hardly shared if minUnshared connections have lasted for unsharedDelay, and fetch over half of the bytes
// that its viewers get. Each connection and each viewer of a live stream takes the same bytes per second.
const minUnshared, unsharedDelay = 3, 15 * time.Second

// An originConn is a pull, or a proxied endless response.
type originConn struct {
	key       StreamKey  // with the credentials
	sent      url.Values // by their names in the -rule option credential
	viewers   int
	since     time.Time
	isPrivate bool // the response has Cache-Control: private
}

func newOriginConn(k StreamKey, viewers int, since time.Time) *originConn {
	sent, _ := url.ParseQuery(k.OriginQuery()) // it returns the valid parameters
	return &originConn{key: k, sent: sent, viewers: viewers, since: since}
}

// CountProxied counts the viewer of an endless response toward UnsharedAlerts, until end is called. isPrivate says
// that the origin has marked the response so.
func (r *Registry) CountProxied(v *proxy.Viewer, k StreamKey, isPrivate bool) (end func()) {
	c := newOriginConn(r.fullKey(v, k), 1, time.Now())
	c.isPrivate = isPrivate
	c.sent.Set("header:Authorization", headerOf(v, "Authorization"))
	cookies, _ := http.ParseCookie(headerOf(v, "Cookie"))
	for _, cookie := range cookies {
		c.sent.Set("cookie:"+cookie.Name, cookie.Value)
	}
	r.proxied.Store(c, nil)
	return func() { r.proxied.Delete(c) }
}

// originConns returns the lasting connections for this edge's viewers, by what is known to select a stream.
func (r *Registry) originConns() map[StreamKey][]*originConn {
	all := map[StreamKey][]*originConn{}
	add := func(c *originConn) {
		if c.viewers > 0 && time.Since(c.since) >= unsharedDelay {
			selectors := selectParameters(c.key.OriginQuery(), publicParameters)
			k := StreamKey{c.key.Path, Connect{Host: c.key.Connect().Host}.AddTo(selectors)}
			all[k] = append(all[k], c)
		}
	}
	for _, f := range r.Streams() {
		f.mu.Lock()
		viewers, since, isUp := f.viewers.countClients(), f.since, f.state == Up
		f.mu.Unlock()
		if isUp {
			add(newOriginConn(f.Credential().key, viewers, since))
		}
	}
	for c := range r.proxied.Range {
		add(c.(*originConn))
	}
	return all
}

// UnsharedAlerts is the alert.Source of the streams that are hardly shared for a known cause.
func (r *Registry) UnsharedAlerts() (all []alert.Alert) {
	for k, conns := range r.originConns() {
		viewers := 0
		for _, c := range conns {
			viewers += c.viewers
		}
		if len(conns) < minUnshared || 2*len(conns) <= viewers {
			continue
		}
		if cause := r.unsharedCause(k.Path, conns); cause != "" {
			slices.SortFunc(conns, func(a, b *originConn) int { return a.since.Compare(b.since) })
			all = append(all, alert.Alert{
				Kind: alert.NotShared, Path: k.Path, Query: k.RedactedQuery(), Since: conns[minUnshared-1].since,
				Message: fmt.Sprintf("the origin sends the stream %d times for %d viewers, %s",
					len(conns), viewers, cause),
			})
		}
	}
	return all
}

// unsharedCause returns the end of an alert's message, or "" if the cause is unknown. No rule overrides private, so
// that comes first.
func (r *Registry) unsharedCause(at string, conns []*originConn) string {
	if slices.ContainsFunc(conns, func(c *originConn) bool { return c.isPrivate }) {
		return `because it responds with "Cache-Control: private", as Icecast-KH does by default; unless the origin ` +
			"must check or count each listener, configure the station as a -source"
	}
	names := differingNames(conns)
	if names == nil {
		return ""
	}
	return fmt.Sprintf("whose requests differ in %q%s", strings.Join(names, ", "), r.sharingAdvice(at, names))
}

var (
	plainName      = regexp.MustCompile(`^(header:|cookie:)?[\w.-]{1,32}$`)
	plainPath      = regexp.MustCompile(`^[\w./-]+$`) // safe in a rule and in a shell
	credentialName = regexp.MustCompile(`(?i)^key$|token|auth|sig|secret|pass|user|jwt|hash|md5|expir|sess`)
)

// differingNames returns up to eight names that have different values. A name that only one viewer has is left out,
// since it may itself be a secret.
func differingNames(conns []*originConn) []string {
	first, differing := map[string]string{}, map[string]bool{}
	for _, c := range conns {
		for name, values := range c.sent {
			first[name] = cmp.Or(first[name], values[0])
			if first[name] != values[0] && plainName.MatchString(name) {
				differing[name] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(differing))[:min(len(differing), 8)]
}

// sharingAdvice returns the end of an alert. It advises a rule only for names that credentials usually have. If one
// selected the stream, the rule would give its viewers a stream for which the origin has not accepted them.
func (r *Registry) sharingAdvice(at string, names []string) string {
	var declared, added, unknown []string
	if rule := r.CredentialRule(at); rule != nil {
		declared = rule.Values()
	}
	for _, name := range names {
		switch {
		case slices.Contains(declared, name):
		case credentialName.MatchString(name), r.cfg.IgnoreQuery.Has(name):
			added = append(added, name)
		case !strings.HasPrefix(name, "cookie:"):
			unknown = append(unknown, name)
		}
	}
	if unknown != nil {
		return fmt.Sprintf("; unless it selects the stream, add %q to -cache.ignore-query", strings.Join(unknown, ", "))
	}
	if folder, _ := path.Split(at); folder != "/" {
		at = folder
	}
	if added == nil || !plainPath.MatchString(at) {
		return ""
	}
	return fmt.Sprintf("; -rule '%s#credential=%s' shares one pull among the viewers that the origin accepts. It "+
		"presumes that they all get the same media, that a credential may be used repeatedly, and that the origin "+
		"does not count connections", at, strings.Join(slices.Concat(declared, added), ",credential="))
}
