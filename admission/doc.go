// Package admission implements access control and admission control: which clients may connect, how many viewers there
// may be, and how much bandwidth they may use.
//
// A [Gate] runs its checks in order of cost: bans and connection limits in Accept; address lists, rate limits and
// credentials in Check; viewer slots and bandwidth in Admit. Limits only refuse new viewers. An admitted viewer is
// disconnected only if its address is denied or banned, its user is deleted, or an operator removes it.
//
// An RTSP viewer is a session, from its first SETUP to its end. An HTTP viewer is one client on one stream with a
// request in the last [Options.SessionTimeout], so all segment requests of a player share one slot. The slot of a
// continuous response is freed when the response ends.
//
// Other edges of the cluster are not viewers, because their own viewers have been admitted there. Verified peer
// requests (proxy.Viewer.Peer) are neither checked nor counted, and edge addresses ([Config.Edge]) are exempt from bans
// and per-client connection limits. Edges share their viewers through package roster and gossip their bandwidth, so
// limits apply to the whole cluster. They also gossip their bans: an address that is banned on another edge needs only
// half as many offenses here.
//
// Bandwidth is reserved for each viewer at the declared bitrate of its stream, and later at the measured one. A
// download takes whatever capacity is free, so its throughput says nothing about its needs and is left out of the
// measured total. A client that has requested neither a playlist nor a segment counts as a download, and reserves
// bandwidth only while a request is open: [Options.DownloadRate], or else the bitrate that a playlist declares for the
// file, or else [Options.DefaultBitrate]. That is capped at a quarter of the limit, and lowered if ten seconds of
// measurement show less, as for a radio stream. Single-file VOD with a higher bitrate, and streams whose URLs do not
// look like playlists or segments, are therefore underestimated; raise Assume or set Pace for them. The first playlist
// or segment request turns a download into a stream viewer, and needs the bandwidth for that.
//
// Package credentials authenticates viewers. If no source of credentials is configured, all viewers are allowed.
//
// Every table is bounded; [Gate.Status] reports the sizes.
package admission
