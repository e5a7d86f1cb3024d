package edge

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"go.uber.org/zap/zapcore"

	"weir/admission"
	"weir/admission/addresses"
	"weir/cmd/weir/internal/node/api"
)

// copyFromAdminAPI completes the state that an old process of release 3 has passed. That process omits the log
// level and the drains of origins, and has gone on accepting changes. The admin port still leads to it, as long as this
// process does not accept there. Earlier releases lack these routes.
func (n *Node) copyFromAdminAPI(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, handoffDialTimeout)
	defer cancel()
	node, err := getOldAdmin[struct {
		Draining bool
		Level    zapcore.Level `json:"log_level"`
	}](ctx, n, "/node")
	if err != nil {
		return err
	}
	n.reloader.level.SetLevel(node.Level)
	n.admission.RestoreAdminState(admission.AdminState{Drains: node.Draining})
	origins, err := getOldAdmin[api.ListPage[api.Origin]](ctx, n, "/origins?limit=10000")
	if err != nil {
		return err
	}
	var drains []string
	for _, o := range origins.Items {
		if o.Draining && o.Load == nil { // with an agent, it may be the agent's drain, which this edge must not prolong
			drains = append(drains, o.Name)
		}
	}
	n.reloader.origins.RestoreDrains(drains)
	list, err := getOldAdmin[api.ListPage[api.Ban]](ctx, n, "/bans?scope=node&limit=10000")
	if err != nil || list.Truncated {
		return err
	}
	bans := banSet{}
	for _, b := range list.Items {
		if p, err := addresses.ParseBan(b.Address); err == nil && b.IsManual {
			bans[p] = b.Until
		}
	}
	n.replaceBans(bans)
	return nil
}

func getOldAdmin[T any](ctx context.Context, n *Node, target string) (result T, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.Admin.Addr().String()+api.Prefix+target, nil)
	if err != nil {
		return result, err
	}
	if n.adminToken != "" {
		req.Header.Set("Authorization", "Bearer "+n.adminToken)
	}
	res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return result, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return result, fmt.Errorf("GET %s: %s", req.URL.Path, res.Status)
	}
	err = json.NewDecoder(res.Body).Decode(&result)
	return result, err
}
