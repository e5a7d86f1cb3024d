// Package admission is the gate in front of every mode: who may come in, how
// many, and for how much.
//
// A Gate is a proxy.Admitter and a proxy.Part. What it asks of a viewer comes in
// the order of what it costs: bans and connections (Accept); lists, rate and
// credentials (Check); places and bandwidth (Admit). Who is in is never cut for
// load: limits keep others out. Each no has one reason, and package proxy one
// code for it in each protocol.
//
// Over RTSP a viewer is a session, from its first SETUP to its end. Over HTTP it
// is one client on one stream that was seen within the last Options.Window: a
// thousand requests for segments are one viewer.
//
// Other edges of the cluster are no viewers: whom front has verified as one (Viewer.Peer)
// is let in unasked and counted nowhere, and their addresses (Config.Edge) have neither
// a limit of connections nor bans; their viewers have been through a gate there.
//
// Edges tell each other what they have, so that limits hold for all of them together
// but for what begins within two to four seconds, and whom they have banned, which is
// a hint: who offends here too is banned here after half as much.
//
// What is sent to a viewer of a stream is what it needs; a download takes what there
// is, and less when others want some of it. Who has asked for no playlist and no
// segment, but only for files, by whatever name, is taken to need something only while
// a request of his is open: Options.Pace, or without one what a playlist declares for
// the file or else Options.Assume, but never more than a quarter of the limit, so that
// one who is quick does not fill it; and less if over ten seconds he was sent less, as
// listeners of a radio are. What he was sent is left out of all sums. So films in one
// file that need more than is assumed, and streams whose playlists and segments have
// no names that say so, count for too little: raise Options.Assume, or set a pace.
// The first playlist or segment that he asks for makes him a viewer of the stream,
// for whom there must be bandwidth then.
//
// Credentials are looked for (package credentials) where a source of them is configured, and any one
// that is good lets its viewer in; with no source, all are let in. What a source
// found is a grant.
//
// Who is in stays, whatever has changed, but for two: a viewer whose address is denied, and
// one whose user is not in the file any more. See Gate.review.
//
// Limits: every table is bounded, see Status. A token may have 4 KiB.
package admission
