package flow

import "weir/proxy/proxytest"

// SDP fragments and whole descriptions for the tests.
const (
	sdpHeader   = proxytest.SDPHead
	h264        = proxytest.SDPH264
	h261        = proxytest.SDPH261
	opus        = proxytest.SDPOpus
	metadata    = proxytest.SDPMetadata
	backChannel = proxytest.SDPBackchannel
	avSDP       = proxytest.SDPVideoAudio
	radioSDP    = proxytest.SDPAudioOnly
	h261SDP     = sdpHeader + h261 + opus
	silentSDP   = avSDP + metadata
)

var parseSDP = proxytest.ParseSDP
