package admission

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/gaissmai/bart"
	"go.uber.org/zap"

	"weir/admission/addresses"
	"weir/admission/internal/reload"
	"weir/proxy"
	"weir/proxy/sys/textfile"
)

// An acl holds the allow and deny lists of client addresses. A nil acl allows every address.
type acl struct {
	allow, deny  prefixSet
	hasAllowList bool // an allow list is configured, even if its file is empty

	publishers       prefixSet
	limitsPublishers bool // like hasAllowList

	// Preallocated results of check. They are read-only.
	denied, unlisted *proxy.Refusal
}

// newACL parses Options.Allow, Options.Deny and Options.PublishFrom. An entry that is neither a prefix nor an address
// is a file name. It returns nil if all are empty.
func newACL(o *Options, log *zap.Logger) (*acl, error) {
	if len(o.Allow)+len(o.Deny)+len(o.PublishFrom) == 0 {
		return nil, nil
	}
	allow, errAllow := newPrefixSet("admission.allow", o.Allow, log)
	deny, errDeny := newPrefixSet("admission.deny", o.Deny, log)
	publishers, errPublishers := newPrefixSet("admission.publish-from", o.PublishFrom, log)
	if err := errors.Join(errAllow, errDeny, errPublishers); err != nil {
		return nil, err
	}
	return &acl{
		allow: allow, deny: deny, hasAllowList: len(o.Allow) > 0,
		publishers: publishers, limitsPublishers: len(o.PublishFrom) > 0,
		denied:   refuse(proxy.Forbidden, "address is in -admission.deny"),
		unlisted: refuse(proxy.Forbidden, "address is not in -admission.allow"),
	}, nil
}

// check returns a refusal if the address is not allowed. It does not allocate.
func (l *acl) check(a netip.Addr) error {
	if l == nil {
		return nil
	}
	a = a.Unmap()
	switch {
	case l.deny.contains(a):
		return l.denied
	case l.hasAllowList && !l.allow.contains(a):
		return l.unlisted
	}
	return nil
}

// allowsPublisher reports whether v's address may publish. If proxy headers disagree about it, both must be listed.
func (l *acl) allowsPublisher(v *proxy.Viewer) bool {
	if l == nil || !l.limitsPublishers {
		return true
	}
	isListed := func(a netip.Addr) bool { return l.publishers.contains(a.Unmap()) }
	return isListed(v.Addr.Addr()) && (v.Otherwise == nil || isListed(*v.Otherwise))
}

// run reloads the list files when they change, until ctx is done.
func (l *acl) run(ctx context.Context) {
	if l == nil {
		return
	}
	var watches sync.WaitGroup
	defer watches.Wait()
	for _, f := range slices.Concat(l.allow.files, l.deny.files, l.publishers.files) {
		watches.Go(func() { f.Watch(ctx) })
	}
}

// ready returns proxy.DegradedError if a list file cannot be reloaded.
func (l *acl) ready() error {
	if l == nil {
		return nil
	}
	var errs []error
	for _, f := range slices.Concat(l.allow.files, l.deny.files, l.publishers.files) {
		errs = append(errs, f.Ready())
	}
	return proxy.JoinReadiness(errs...)
}

// len returns the number of prefixes in the allow and deny lists.
func (l *acl) len() (allow, deny int) {
	if l == nil {
		return 0, 0
	}
	return l.allow.len(), l.deny.len()
}

// A prefixSet is a set of IP prefixes. Each file has its own table, so that it can be reloaded independently.
type prefixSet struct {
	fixed *bart.Lite
	files []*reload.File[*bart.Lite]
}

func newPrefixSet(flag string, words []string, log *zap.Logger) (prefixSet, error) {
	l := prefixSet{fixed: &bart.Lite{}}
	var errs []error
	for _, w := range words {
		if p, err := parsePrefix(w); err == nil {
			l.fixed.Insert(p)
			continue
		}
		f, err := reload.Open(flag, w, parsePrefixFile, log)
		if errors.Is(err, fs.ErrNotExist) {
			err = fmt.Errorf("%w, and it is not an IP address or prefix either", err)
		}
		errs = append(errs, err)
		l.files = append(l.files, f)
	}
	return l, errors.Join(errs...)
}

// contains reports whether the set contains a, which must be unmapped. Its zone is ignored.
func (s prefixSet) contains(a netip.Addr) bool {
	return s.fixed.Contains(a) || slices.ContainsFunc(s.files, func(f *reload.File[*bart.Lite]) bool {
		return f.Get().Contains(a)
	})
}

func (s prefixSet) len() int {
	n := s.fixed.Size()
	for _, f := range s.files {
		n += f.Get().Size()
	}
	return n
}

// parsePrefixFile parses one prefix or address per line, skipping blank lines and the comments after # or ;. An empty
// list is valid.
func parsePrefixFile(text []byte) (*bart.Lite, error) {
	t, n := &bart.Lite{}, 0
	for line := range strings.Lines(string(textfile.Clean(text))) {
		n++
		line, _, _ = strings.Cut(line, "#")
		line, comment, _ := strings.Cut(line, ";")
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		next, _, _ := strings.Cut(comment, ";")
		if _, err := parsePrefix(strings.TrimSpace(next)); err == nil {
			return nil, fmt.Errorf("line %d: an address follows the ; of a comment; write one per line", n)
		}
		p, err := parsePrefix(line)
		if err != nil {
			return nil, fmt.Errorf("line %d: %.64q is not an IP address or prefix", n, line)
		}
		t.Insert(p)
	}
	return t, nil
}

// parsePrefix parses a prefix or an address. It drops the zone, converts IPv4-mapped addresses to IPv4, and clears host
// bits: 10.1.2.3/8 becomes 10.0.0.0/8.
func parsePrefix(s string) (netip.Prefix, error) {
	if p, err := netip.ParsePrefix(s); err == nil {
		return addresses.Unmapped(p), nil
	}
	a, err := netip.ParseAddr(s)
	if err != nil {
		return netip.Prefix{}, err
	}
	a = a.Unmap().WithZone("")
	return netip.PrefixFrom(a, a.BitLen()), nil
}
