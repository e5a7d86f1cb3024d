package admission

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"go.uber.org/zap"

	"weir/admission/addresses"
	"weir/proxy"
)

const (
	defaultListLimit = 100    // entries in an admin API list without ?limit
	maxListLimit     = 10_000 // highest value of ?limit
)

var _ proxy.AdminProvider = (*Gate)(nil)

// Admin implements proxy.AdminProvider. Package proxy/server/admin authenticates the requests and rejects cross-site ones.
// The ban routes are:
//
//	GET /bans           ?limit=N: {"bans": […], "more": true|false, "elsewhere": N}, newest first
//	DELETE /bans/ADDR   lifts a ban and clears its history: {"lifted": ADDR}; 404 if there is none
//
// ADDR may be a prefix, as listed. Within a ban, "elsewhere" is the number of other edges that have banned the address
// too. At the top level it is the number of addresses banned by other edges. See routeViewers for the remaining routes.
func (g *Gate) Admin() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", adminHelp)
	mux.HandleFunc("GET /bans", g.listBans)
	mux.HandleFunc("DELETE /bans/{addr...}", g.liftBan)
	mux.HandleFunc("DELETE /bans", g.liftBan) // avoids a redirect, which would lose the mount prefix
	g.routeViewers(mux)
	return mux
}

// adminHelp serves a plain-text list of the routes.
func adminHelp(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	//nolint:errcheck // the client has disconnected
	io.WriteString(w, "GET bans?limit=100     list the bans on this node; see -admission.ban\n"+
		"PUT bans/192.0.2.1     ban an address or prefix; ?for=24h\n"+
		"DELETE bans/192.0.2.1  lift a ban; an IPv6 address means its /64\n"+
		"GET viewers            list viewers; ?limit=100&address=10.0.0.0/8&user=ann&path=/live\n"+
		"DELETE viewers/ID      disconnect a viewer and block it from the stream; ?for=1m\n"+
		"GET streams            list the streams that have viewers\n"+
		"PUT drain              fail the readiness check; DELETE drain undoes that\n")
}

func (g *Gate) listBans(w http.ResponseWriter, r *http.Request) {
	limit, err := parseLimit(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	list := struct {
		Bans []banStatus `json:"bans"`
		More bool        `json:"more"`

		Elsewhere int `json:"elsewhere,omitempty"`
	}{}
	now := time.Now()
	list.Bans, list.More = g.bans.list(limit, now)
	if own, more := g.manualBans.list(limit, now); len(own) > 0 {
		list.Bans = append(own, list.Bans...)
		list.More = list.More || more || len(list.Bans) > limit
		list.Bans = list.Bans[:min(limit, len(list.Bans))]
	}
	list.Elsewhere = g.bans.remoteLen(now)
	writeJSON(w, list)
}

// parseLimit returns the ?limit parameter of a list request, or its default.
func parseLimit(r *http.Request) (int, error) {
	l := r.URL.Query().Get("limit")
	if l == "" {
		return defaultListLimit, nil
	}
	limit, err := strconv.Atoi(l)
	if err != nil || limit < 1 || limit > maxListLimit {
		return 0, fmt.Errorf("limit must be a number from 1 to %d", maxListLimit)
	}
	return limit, nil
}

func (g *Gate) liftBan(w http.ResponseWriter, r *http.Request) {
	if p, err := addresses.ParseBan(r.PathValue("addr")); err == nil && g.manualBans.lift(p) {
		if c, err := parseBanClient(r.PathValue("addr")); err == nil {
			g.bans.lift(c, time.Now())
		}
		g.log.Info("ban lifted", zap.Stringer("address", p))
		writeJSON(w, map[string]string{"lifted": formatPrefix(p)})
		return
	}
	c, err := parseBanClient(r.PathValue("addr"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if !g.bans.lift(c, time.Now()) {
		http.Error(w, formatClient(c)+" is not banned on this node", http.StatusNotFound)
		return
	}
	g.log.Info("ban lifted", zap.String("address", formatClient(c)))
	writeJSON(w, map[string]string{"lifted": formatClient(c)})
}

func writeJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	json.NewEncoder(w).Encode(v) //nolint:errcheck // the client has disconnected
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

// A banStatus is a ban as listed by the admin API.
type banStatus struct {
	Address string  `json:"address"` // an IP address or a prefix
	Left    float64 `json:"left_s"`
	Times   int     `json:"times"`        // consecutive bans less than a day apart, including this one
	By      string  `json:"by,omitempty"` // "operator", or empty for an automatic ban

	Elsewhere int `json:"elsewhere,omitempty"` // number of other edges that have banned the address
}

// list returns up to limit active bans, newest first, and reports whether there are more. The slice is never nil.
func (b *banTable) list(limit int, now time.Time) (list []banStatus, more bool) {
	list = []banStatus{}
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
		list = append(list, banStatus{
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
