package admission

import (
	"errors"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/admission/addresses"
	"weir/proxy/format/problem"
)

// A BanList is one edge's bans: the manual ones, and then the automatic ones, newest first.
type BanList struct {
	Bans []BanStatus `json:"bans"`
	More bool        `json:"more"`

	Elsewhere int `json:"elsewhere,omitempty"` // number of addresses that other edges have banned
}

// ListBans returns up to limit bans.
func (g *Gate) ListBans(limit int) (list BanList) {
	now := time.Now()
	list.Bans, list.More = g.bans.list(limit, now)
	if own, more := g.manualBans.list(limit, now); len(own) > 0 {
		list.Bans = append(own, list.Bans...)
		list.More = list.More || more || len(list.Bans) > limit
		list.Bans = list.Bans[:min(limit, len(list.Bans))]
	}
	list.Elsewhere = g.bans.remoteLen(now)
	return list
}

// Ban bans a prefix and disconnects its viewers. Its errors are *problem.Details.
func (g *Gate) Ban(p netip.Prefix, d time.Duration) (until time.Time, err error) {
	if p.IsSingleIP() && g.manualBans.exempt.contains(p.Addr()) {
		return until, problem.New(http.StatusConflict,
			"%s is an edge or a trusted proxy, and cannot be banned", formatPrefix(p))
	}
	now := time.Now()
	if err := g.manualBans.add(p, d, now); err != nil {
		return until, problem.New(http.StatusConflict, "%v", err)
	}
	g.log.Info("address banned by an operator", zap.Stringer("address", p), zap.Duration("for", d))
	g.recheckViewers()
	return now.Add(d), nil
}

// LiftBan implements Operator.
func (g *Gate) LiftBan(address string) (lifted string, err error) {
	if p, err := addresses.ParseBan(address); err == nil && g.manualBans.lift(p) {
		if c, err := parseBanClient(address); err == nil {
			g.bans.lift(c, time.Now())
		}
		g.log.Info("ban lifted", zap.Stringer("address", p))
		return formatPrefix(p), nil
	}
	c, err := parseBanClient(address)
	if err != nil {
		return "", badRequest("%v", err)
	}
	if !g.bans.lift(c, time.Now()) {
		return "", problem.New(http.StatusNotFound, "%s is not banned on this node", formatClient(c))
	}
	g.log.Info("ban lifted", zap.String("address", formatClient(c)))
	return formatClient(c), nil
}

// parseBanClient parses an IP address or the output of formatClient.
func parseBanClient(s string) (netip.Addr, error) {
	if a, err := netip.ParseAddr(s); err == nil {
		return addresses.Client(a), nil
	}
	p, err := netip.ParsePrefix(s)
	if err != nil || p != p.Masked() || p.Bits() != min(p.Addr().BitLen(), 64) {
		return netip.Addr{}, errors.New("expected an IP address, an IPv6 /64, or a prefix from the ban list")
	}
	return addresses.Client(p.Addr()), nil
}

// formatClient formats a client address for display. An IPv6 client is shown as its /64.
func formatClient(c netip.Addr) string {
	if c.Is4() {
		return c.String()
	}
	return netip.PrefixFrom(c, 64).String()
}

// A BanStatus is a ban as listed by the admin API.
type BanStatus struct {
	Address string  `json:"address"` // an IP address or a prefix
	Left    float64 `json:"left_s"`
	Times   int     `json:"times"`        // consecutive bans less than a day apart, including this one
	By      string  `json:"by,omitempty"` // "operator", or empty for an automatic ban

	Elsewhere int `json:"elsewhere,omitempty"` // number of other edges that have banned the address
}

// list returns up to limit active bans, newest first, and reports whether there are more. The slice is never nil.
func (b *banTable) list(limit int, now time.Time) (list []BanStatus, more bool) {
	list = []BanStatus{}
	if b == nil {
		return list, false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, c := range slices.Backward(b.banned.Keys()) {
		ban, _ := b.banned.Peek(c)
		switch {
		case !now.Before(ban.until):
			continue
		case len(list) == limit:
			return list, true
		}
		list = append(list, BanStatus{
			Address: formatClient(c), Left: ban.until.Sub(now).Seconds(), Times: ban.times,
			Elsewhere: b.remoteBanCount(c, now),
		})
	}
	return list, false
}

// lift removes the ban of a client along with its history, and reports whether the client was banned.
func (b *banTable) lift(c netip.Addr, now time.Time) bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	ban, _ := b.banned.Peek(c)
	if !now.Before(ban.until) {
		return false
	}
	b.changed = true
	b.offenders.Remove(c)
	return b.banned.Remove(c)
}
