package flow

import "weir/proxy/proxytest"

// Descriptions of what origins have.
const (
	head      = proxytest.SDPHead
	h264      = proxytest.SDPH264
	h261      = proxytest.SDPH261
	opus      = proxytest.SDPOpus
	metadata  = proxytest.SDPMetadata
	speaker   = proxytest.SDPBackchannel
	avSDP     = proxytest.SDPVideoAudio
	radioSDP  = proxytest.SDPAudioOnly
	h261SDP   = head + h261 + opus
	silentSDP = avSDP + metadata
)

var parseSDP = proxytest.ParseSDP
