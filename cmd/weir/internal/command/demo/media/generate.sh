#!/bin/sh
# Generates the demo's media: four drawn camera scenes in the format that origintest.Options.Clip demands, and a tune
# for the radio station. Each lasts 8 s and loops. Requires ffmpeg with libx264 and librsvg.
set -eu
cd "$(dirname "$0")"
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
quiet='-hide_banner -loglevel error -y'

svg() { echo "<svg xmlns='http://www.w3.org/2000/svg' width='640' height='360'>$1</svg>"; }
sky() { echo "<linearGradient id='s' x2='0' y2='1'><stop stop-color='$1'/><stop offset='1' stop-color='$2'/>
	</linearGradient><rect width='640' height='$3' fill='url(#s)'/>"; }
fill() { echo "<path fill='$1' d='$2'/>"; }
line() { echo "<path fill='none' stroke='$1' stroke-width='$2' stroke-dasharray='$3' d='$4'/>"; }
disc() { echo "<circle fill='$1' cx='$2' cy='$3' r='$4'/>"; }

# scene NAME BACKGROUND SPRITE X Y draws the sprite at a position that is an expression of the time t.
scene() {
	svg "$2" >"$tmp/background.svg"
	svg "$3" >"$tmp/sprite.svg"
	still='loop=199:1,setpts=N/25/TB'
	ffmpeg $quiet -i "$tmp/background.svg" -i "$tmp/sprite.svg" -i "$tmp/silence.aac" \
		-filter_complex "[0]$still[a];[1]$still[b];[a][b]overlay=x='$4':y='$5'" -r 25 \
		-c:v libx264 -profile:v main -pix_fmt yuv420p -preset slow -bf 0 -crf 27 -g 50 -sc_threshold 0 \
		-c:a copy -muxdelay 0 -muxpreload 0 -flags +bitexact -f mpegts "$tmp/$1.ts"
	gzip -9n <"$tmp/$1.ts" >"$1.ts.gz" # most of it is the padding of TS packets
}

ffmpeg $quiet -f lavfi -i anullsrc=r=48000:cl=mono -frames:a 375 -flags +bitexact "$tmp/silence.aac"

scene harbor "$(sky '#41307a' '#ffab66' 230; disc '#ffe9b0' 400 205 48; fill '#2c3a6b' 'M0 230h640v130H0z'
	line '#ffc98a' 3 '46 12' 'M350 244h104M364 262h76M378 282h46'; fill '#1a1d3d' 'M0 262V205q80-25 170 57z'
	fill '#f3e6dc' 'M52 208l8-98h20l8 104z'; fill '#c4453c' 'M56 160l2-24h24l2 24zM56 96l14-16 14 16z'
	fill '#ffe27a' 'M60 96h20v14H60zM80 103l150-26v52z')" \
	"$(fill '#14162e' 'M0 90h110l-20 20H16z'; fill '#fff4e6' 'M58 0v84h46zM52 18v66H12z')" 't*95-115' '205+3*sin(PI*t)'

scene street "$(sky '#070d24' '#27407a' 280; disc '#f2f0dc' 540 62 24
	fill '#131b38' 'M0 280V130h80v150h14V70h100v210h14V160h90V100h80v180h16V140h110v50h50v-60h86v150z'
	line '#ffd36b' 9 '9 13 9 35' 'M12 152h60M12 196h60M108 94h76M130 126h54M108 158h76M108 222h76M222 186h140M312 126h54
		M244 230h120M408 164h86M430 204h60M408 244h210M570 156h60'
	fill '#2b2f3a' 'M0 280h640v80H0z'; line '#d8d8d0' 4 '40 32' 'M0 330h640')" \
	"$(fill '#e5484d' 'M0 44V24l20-4L38 0h44l22 20 24 6v18z'; fill '#bfe0ff' 'M30 20L42 5h37l16 15z'
	fill '#fff3b066' 'M128 30l90-14v36z'; disc '#0b0d12' 28 44 11; disc '#0b0d12' 100 44 11)" 't*108-220' 266

scene summit "$(sky '#2f7fd6' '#d4ecff' 360; fill '#8aa4c8' 'M0 260l110-120 80 70L330 70l150 150 70-60 90 90v110H0z'
	fill '#fff' 'M330 70l58 58-32-8-22 24-24-26-38 10zM110 140l36 32-30-6-32 3z'
	fill '#3f7d5a' 'M0 290q160-60 330 0t310-20v90H0z'; fill '#24543d' 'M0 330q300-50 640 10v20H0z'
	line '#26303d' 2 none 'M0 180L640 20')" \
	"$(line '#26303d' 3 none 'M26 0v26'; fill '#d93636' 'M6 24h40l6 20-6 24H6L0 44z'
	fill '#dff1ff' 'M9 30h15v16H5zM28 30h15l4 16H28z')" 't*87-54' '187-t*21.75'

scene weir "$(sky '#9fd8e8' '#f4f7d9' 140; fill '#6fae62' 'M0 120q150-50 320-10t320-20v270H0z'
	fill '#3d9bbd' 'M270 118h100l130 92H140z'; fill '#bfe9f2' 'M140 210h360v56H140z'
	fill '#2a7fa3' 'M140 266h360l90 94H50z'
	fill '#8d8f8a' 'M96 190h48v92H96zM496 190h48v92h-48z'; fill '#5b4632' 'M56 120h10v60H56zM574 100h10v64h-10z'
	disc '#2f7043' 60 104 40; disc '#3b8450' 580 84 46; line '#fff' 10 '30 6' 'M146 268h350')" \
	"$(line '#fff' 16 '3 19' 'M154 8h340'; line '#8fd0e2' 12 '3 27' 'M166 24h320')" 0 '210+mod(t*28,28)'

# The sub stream of that camera, for the ladder.
ffmpeg $quiet -i "$tmp/weir.ts" -s 320x180 -c:v libx264 -profile:v main -preset slow -bf 0 -crf 30 -g 50 \
	-sc_threshold 0 -c:a copy -muxdelay 0 -muxpreload 0 -flags +bitexact -f mpegts - | gzip -9n >weir-sub.ts.gz

# A pentatonic melody of plucked notes, four a second, over a bass note.
ffmpeg $quiet -f lavfi -i "aevalsrc=s=48000:exprs='st(0,mod(floor(t*4)*3+floor(t/2),7));st(1,mod(t,0.25));
	0.2*sin(2*PI*262*pow(2,floor(ld(0)*2.4)/12)*ld(1))*exp(-14*ld(1))+0.1*sin(2*PI*131*t)*sin(PI*mod(t,1))'" \
	-frames:a 375 -b:a 32k -flags +bitexact radio.aac
