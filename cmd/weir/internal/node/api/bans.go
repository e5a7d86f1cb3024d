package api

import (
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"time"

	"weir/admission"
	"weir/admission/addresses"
	"weir/proxy/format/problem"
)

// A BanStore changes the bans of a whole cluster. Errors that the client can correct are *problem.Details.
type BanStore interface {
	// Ban bans a prefix on all edges, including those that join later.
	Ban(p netip.Prefix, until time.Time) error
	// Lift undoes Ban, and reports whether there was such a ban.
	Lift(p netip.Prefix) (wasBanned bool, err error)
}

// A Ban is an address or prefix that may not connect.
type Ban struct {
	Address  string    `json:"address"`
	Until    time.Time `json:"until"`
	IsManual bool      `json:"manual"`
}

func (b Ban) key() string { return b.Address + " " + strconv.FormatBool(b.IsManual) }

// listBans lists an address that several edges have banned once, with its longest ban.
func (s *Server) listBans(r *http.Request) (ListPage[Ban], error) {
	isWanted, err := addressFilter(r)
	if err != nil {
		return ListPage[Ban]{}, err
	}
	query := url.Values{"limit": {strconv.Itoa(maxLimit)}}
	lists, unreachable, err := askEdges(s, r, s.cfg.Gate.ListBans(maxLimit),
		toAll(http.MethodGet, "/admission/bans", query))
	if err != nil {
		return ListPage[Ban]{}, err
	}
	bans, isTruncated := map[string]Ban{}, false
	for _, list := range lists {
		isTruncated = isTruncated || list.More
		for _, b := range list.Bans {
			if !isWanted(b.Address) {
				continue
			}
			until := time.Now().Add(time.Duration(b.Left * float64(time.Second))).Round(time.Second)
			if ban := (Ban{b.Address, until, b.By != ""}); until.After(bans[ban.key()].Until) {
				bans[ban.key()] = ban
			}
		}
	}
	page, err := pageOf(r, slices.Collect(maps.Values(bans)), Ban.key)
	page.Truncated, page.Unreachable = isTruncated, unreachable
	return page, err
}

// addressFilter returns a function that reports whether an address or prefix overlaps the parameter address of r, if r
// has that.
func addressFilter(r *http.Request) (func(address string) bool, error) {
	text := r.URL.Query().Get("address")
	if text == "" {
		return func(string) bool { return true }, nil
	}
	wanted, err := addresses.ParseBan(text)
	if err != nil {
		return nil, badRequest("address: %v", err)
	}
	return func(address string) bool {
		p, err := addresses.ParseBan(address)
		return err == nil && p.Overlaps(wanted)
	}, nil
}

// addBan bans an address on this edge, and then in the cluster.
func (s *Server) addBan(r *http.Request) error {
	isCluster, err := s.coversCluster(r)
	if err != nil {
		return err
	}
	p, err := addresses.ParseBan(r.PathValue("address"))
	if err != nil {
		return badRequest("%v", err)
	}
	d, err := admission.ParseFor(r.URL.Query(), admission.DefaultBanDuration)
	if err != nil {
		return err
	}
	until, err := s.cfg.Operator.Ban(p, d)
	if err != nil || !isCluster {
		return err
	}
	return s.cfg.Bans.Ban(p, until)
}

// liftBan lifts a ban of the cluster, and those that single edges have, such as automatic ones.
func (s *Server) liftBan(r *http.Request) error {
	isCluster, err := s.coversCluster(r)
	if err != nil {
		return err
	}
	address := r.PathValue("address")
	_, localErr := s.cfg.Operator.LiftBan(address)
	p, err := addresses.ParseBan(address)
	if !isCluster || err != nil {
		return localErr
	}
	responses := s.callPeers(r, toAll(http.MethodDelete, "/admission/bans/"+address, nil))
	wasBanned, err := s.cfg.Bans.Lift(p)
	if err != nil {
		return err
	}
	for _, res := range responses {
		if res.Code == http.StatusServiceUnavailable {
			return problem.New(res.Code, "edge %s is being upgraded; repeat the request", res.Edge)
		}
		wasBanned = wasBanned || res.Code == http.StatusOK
	}
	if wasBanned || localErr == nil {
		return nil
	}
	return problem.New(http.StatusNotFound, "%v is not banned on any edge", p)
}
