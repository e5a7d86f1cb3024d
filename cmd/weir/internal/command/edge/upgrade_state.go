package edge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"weir/admission"
	"weir/cmd/weir/internal/node/channellist"
	"weir/cmd/weir/internal/node/replicated"
	"weir/passthrough/report"
	"weir/proxy"
	"weir/proxy/policy/renumber"
	"weir/proxy/server/cluster"
	"weir/proxy/traffic/manifest"
	"weir/proxy/traffic/roster"
)

// An upgradeHandoffState is what the old process passes to the new one. Its JSON form is shared with other releases.
// docs/design/upgrades.md lists all state, and how it is carried.
type upgradeHandoffState struct {
	// origins announced by agents, so that the new process need not wait for gossip
	Found   []report.DiscoveredOrigin
	Streams *streamHandoffEndpoint // nil if there is no handoff
	Orders  admission.AdminState
	// HasPeers says that other edges may have streams, which the new process must learn before it dials an origin.
	HasPeers bool
	// Older lists the processes before the old one, which may still have viewers and publishers.
	Older  []streamHandoffEndpoint
	Shared []replicated.Entry // the sources and bans of the cluster

	// IsFrozen says that the admin API of the old process accepts no more changes.
	IsFrozen     bool
	Kicked       []string          // IDs of publishers that are still connected to Older
	OriginDrains []string          // names
	LogLevel     *zapcore.Level    // nil unless it differs from -log.level
	Unsaved      map[string][]byte // see exportUnsaved
	StateFile    string            // the path of the store whose entries Unsaved includes

	Roster       roster.Snapshot `json:",omitzero"`
	SharedDrains drainSet
	Playlists    renumber.Snapshot
	Edges        edgeSet         // see unseenEdges
	Links        []manifest.Link // in a cluster, Roster has them
	Playing      admission.Handover
}

// exportState returns the state for a new process. The admin API must be frozen.
func (n *Node) exportState(handoff *streamHandoffEndpoint) upgradeHandoffState {
	s := upgradeHandoffState{
		Streams: handoff, Orders: n.admission.AdminState(), Older: n.older.running(), IsFrozen: true,
		Kicked: n.older.kickedPublishers(), OriginDrains: n.reloader.origins.Drains(),
		LogLevel: n.reloader.changedLevel(), Unsaved: n.reloader.exportUnsaved(), StateFile: n.store.Path(),
		SharedDrains: n.reloader.origins.SharedDrains(), Playlists: n.reloader.origins.PlaylistOffsets().Snapshot(),
		Playing: n.admission.Handover(),
	}
	if n.discovery != nil {
		s.Found = n.discovery.snapshot()
	}
	s.HasPeers = n.Peers != nil && slices.ContainsFunc(n.Peers.Nodes(), func(p cluster.Node) bool {
		return !p.Self && p.Role == cluster.Edge && p.State != cluster.Left
	})
	if n.shared != nil {
		s.Shared, s.Roster = n.shared.Entries(), n.roster.Snapshot()
		s.Edges = n.unseen.export(n.Peers.Nodes())
	} else {
		s.Links = n.proxied.Links()
	}
	return s
}

// restoreState applies what operators had set before an upgrade or a restart. It comes after the cluster's state,
// because a ban at this edge alone overrides that.
func (n *Node) restoreState() error {
	defer func() { n.isRestored = true }()
	for _, k := range n.kinds() {
		if err := n.load(k); err != nil {
			return err
		}
	}
	for _, t := range n.reloader.tables() {
		if err := n.reloader.importUnsaved(t, n.handed); err != nil {
			return err
		}
	}
	if !n.inherited.IsSuccessor() {
		return nil
	}
	n.admission.RestoreAdminState(n.handed.Orders)
	n.replaceBans(n.handed.Orders.Bans)
	n.reloader.origins.RestoreDrains(n.handed.OriginDrains)
	n.reloader.origins.UpdateSharedDrains(n.handed.SharedDrains)
	n.reloader.origins.PlaylistOffsets().Restore(n.handed.Playlists)
	for _, link := range n.handed.Links {
		n.proxied.AddLink(link)
	}
	n.handed.Links = nil
	if n.roster != nil {
		n.roster.Restore(n.handed.Roster)
		n.handed.Roster = roster.Snapshot{} // frees its memory
	}
	if n.handed.LogLevel != nil {
		n.reloader.level.SetLevel(*n.handed.LogLevel)
	}
	return nil
}

// successorListTimeout is how long the new process of an upgrade waits for channel lists that it has not inherited.
// The old process waits for a minute.
const successorListTimeout = 45 * time.Second

// inheritLists takes the channels of the old process, and loads the lists in the background. If the old process does
// not answer, the upgrade fails unless every list loads.
func (n *Node) inheritLists(ctx context.Context) error {
	if len(n.initialLists) == 0 {
		return nil
	}
	if old := n.older.newest(); old != nil {
		if lists, ok := askOlder[[]channellist.LoadedList](ctx, old, listsRequest); ok {
			n.lists.Import(lists)
			n.lists.Configure(n.initialLists, 0)
			return nil
		}
	}
	n.lists.Configure(n.initialLists, successorListTimeout)
	var errs []error
	for _, l := range n.lists.Lists() {
		if l.Channels == 0 {
			errs = append(errs, fmt.Errorf("the channels of -m3u %s would be lost: %s", l.Path,
				cmp.Or(l.Error, "the list has not loaded in time")))
		}
	}
	return errors.Join(errs...)
}

// inheritVerdicts takes what the origins have told the old process about its viewers. Without that, they are checked
// again, so a failure does not end the upgrade.
func (n *Node) inheritVerdicts(ctx context.Context) {
	old := n.older.newest()
	if n.cache == nil || old == nil {
		return
	}
	c := old.dial(ctx, verdictsRequest)
	if c == nil { // it has no cache, or makes no checks
		return
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(handoffResultTimeout)) // the read fails too
	if err := n.cache.ImportVerdicts(c); err != nil {
		n.log.Warn("cannot take over the verdicts of the old process; its viewers are checked again", zap.Error(err))
	}
}

// catchUp runs in the new process of an upgrade. Once the old process has closed its admin API and left the cluster, it
// picks up what that has accepted since it copied its state.
func (n *Node) catchUp(ctx context.Context) {
	if !proxy.Wait(ctx, n.inherited.Released()) {
		return
	}
	if old := n.older.newest(); old != nil {
		old.copyBlocks(n.admission)
	}
	n.reloader.reloadForUpgrade()
	if err := errors.Join(n.restoreShared(), n.syncBans(), n.syncTokens(), n.syncDrains()); err != nil {
		n.log.Error("cannot use the files of -source-file", zap.Error(err))
	}
}

// admissionHandover returns nil unless this process is the result of an upgrade.
func (n *Node) admissionHandover() *admission.Handover {
	if !n.inherited.IsSuccessor() {
		return nil
	}
	return &n.handed.Playing
}
