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
	defaultListLimit = 100    // listed if nobody says how many
	maxListLimit     = 10_000 // listed at most
)

var _ proxy.AdminProvider = (*Gate)(nil)

// Admin implements proxy.Adminer: the operators' way to the bans of this node. It is
// mounted behind the guard of proxy/admin, which asks for the token and turns away
// what another site's page sends. What it answers:
//
//	GET /bans           ?limit=N: {"bans": […], "more": true|false, "elsewhere": N}, the latest first.
//	                    In each ban "elsewhere" is how many other edges have banned it too; outside of
//	                    them, how many addresses they have banned: of those half the offences are enough
//	DELETE /bans/ADDR   lifts the ban of an address, and forgets what it has done: {"lifted": ADDR};
//	                    404 if it has none. ADDR may be a prefix, as bans are listed
//
// and what routeViewers tells.
func (g *Gate) Admin() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", adminHelp)
	mux.HandleFunc("GET /bans", g.listBans)
	mux.HandleFunc("DELETE /bans/{addr...}", g.liftBan)
	mux.HandleFunc("DELETE /bans", g.liftBan) // or it would be redirected, without the prefix that the door has
	g.routeViewers(mux)
	return mux
}

// adminHelp is for who comes here from the status page.
func adminHelp(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	io.WriteString(w, "GET bans?limit=100     who is banned on this node, see -admission.ban\n"+ //nolint:errcheck // the operator has left
		"PUT bans/192.0.2.1     shuts it out, with ?for=24h\n"+
		"DELETE bans/192.0.2.1  lets an address in again; of IPv6 its /64\n"+
		"GET viewers            who is in, with ?limit=100&address=10.0.0.0/8&user=ann&path=/live\n"+
		"DELETE viewers/ID      throws one out, with ?for=1m\n"+
		"GET streams            what is watched\n"+
		"PUT drain              has load balancers send nobody here; DELETE drain ends that\n")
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

// limitOf is how many things a list is to have.
func parseLimit(r *http.Request) (int, error) {
	l := r.URL.Query().Get("limit")
	if l == "" {
		return defaultListLimit, nil
	}
	limit, err := strconv.Atoi(l)
	if err != nil || limit < 1 || limit > maxListLimit {
		return 0, fmt.Errorf("a limit is a number from 1 to %d", maxListLimit)
	}
	return limit, nil
}

func (g *Gate) liftBan(w http.ResponseWriter, r *http.Request) {
	if p, err := parseBanPrefix(r.PathValue("addr")); err == nil && g.manualBans.lift(p) {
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
	json.NewEncoder(w).Encode(v) //nolint:errcheck // the operator has left
}

// bannedClient reads an address, or what shownClient writes.
func parseBanClient(s string) (netip.Addr, error) {
	if a, err := netip.ParseAddr(s); err == nil {
		return addresses.Client(a), nil
	}
	p, err := netip.ParsePrefix(s)
	if err != nil || p != p.Masked() || p.Bits() != min(p.Addr().BitLen(), 64) {
		return netip.Addr{}, errors.New("bans are of an address, or of a /64 of IPv6")
	}
	return addresses.Client(p.Addr()), nil
}

// shownClient is a client as operators see it.
func formatClient(c netip.Addr) string {
	if c.Is4() {
		return c.String()
	}
	return netip.PrefixFrom(c, 64).String()
}

// A banStatus is what operators see of a ban.
type banStatus struct {
	Address string  `json:"address"` // or a /64 of IPv6
	Left    float64 `json:"left_s"`
	Times   int     `json:"times"`        // bans without a day between them, with this one
	By      string  `json:"by,omitempty"` // operator; "" for the gate itself

	Elsewhere int `json:"elsewhere,omitempty"` // other edges that have banned it
}

// list has the latest bans first, at most limit of them; more says that there are
// others. It is never nil.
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
		list = append(list, banStatus{Address: formatClient(c), Left: ban.until.Sub(now).Seconds(), Times: ban.times, Elsewhere: b.remoteBanCount(c, now)})
	}
	return list, false
}

// lift ends a client's ban, the next of which is a first one again, and reports
// whether there was one.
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
