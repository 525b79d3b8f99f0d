#!/usr/bin/env bash
# Writes an OCI image. Usage: image.sh FILE.tar VERSION CA.pem ARCHITECTURE=FOLDER...
#
# FILE is written as a tar archive of an OCI layout, which `podman load` and `skopeo copy` can read.
# Each FOLDER is an unpacked release archive. The script needs Debian, but it doesn't need root or a
# container engine.
#
# The image contains the binary and its licenses, the CA certificates, Debian's libc, and an empty
# /data owned by user 10001. It has no shell, but its paths must match compose/Dockerfile.
# Timestamps come from SOURCE_DATE_EPOCH, so the same input and the same libc always produce the
# same digest.
set -euo pipefail
shopt -s inherit_errexit
umask 022
[ $# -ge 4 ] || { sed -n 2p "$0" >&2; exit 2; }
file=$1 version=$2 ca_file=$3
shift 3

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
blobs=$work/layout/blobs/sha256
mkdir -p "$blobs"
created=$(date --utc --date="@$SOURCE_DATE_EPOCH" +%Y-%m-%dT%H:%M:%SZ)

pack() {
    tar --format=ustar --sort=name --mtime="@$SOURCE_DATE_EPOCH" --numeric-owner "$@"
}

digest() { # FILE
    sha256sum <"$1" | cut -d' ' -f1
}

# Moves a file into the blob directory and prints its descriptor, without the closing brace.
blob() { # FILE TYPE
    local digest size
    digest=$(digest "$1") size=$(stat --format=%s "$1")
    mv "$1" "$blobs/$digest"
    printf '{"mediaType":"application/vnd.oci.image.%s","digest":"sha256:%s","size":%s' "$2" "$digest" "$size"
}

# Unpacks Debian's current libc into ROOT, keeping apt's state in a temporary directory.
unpack_libc() { # ARCHITECTURE ROOT
    local state=$work/apt-$1 package folder
    local apt=(apt-get -qq -o "APT::Architecture=$1" -o "APT::Architectures=$1"
        -o "APT::Sandbox::User=$(id -un)" -o "Dir::State::Lists=$state/lists"
        -o "Dir::Cache=$state" -o Dir::State::Status=/dev/null)
    mkdir -p "$state/lists/partial" "$2/var/lib/dpkg/status.d"
    "${apt[@]}" update
    for package in libc6 libgcc-s1; do
        (cd "$state" && "${apt[@]}" download "$package")
        dpkg-deb --extract "$state/$package"_*.deb "$2"
        # Vulnerability scanners read the package versions from here.
        dpkg-deb --field "$state/$package"_*.deb >"$2/var/lib/dpkg/status.d/$package"
    done
    cp -r /usr/share/common-licenses "$2/usr/share"
    # The binary never converts between character sets.
    rm -rf "$2"/usr/lib/*/gconv
    # Starting with Debian 13, packages put all of their files under /usr.
    for folder in lib lib64; do
        [ -e "$2/$folder" ] || ln -s "usr/$folder" "$2/$folder"
    done
}

# Builds the image for one architecture and prints its descriptor.
image() { # ARCHITECTURE FOLDER
    local root=$work/$1 layer=$work/layer.tar diff_id layer_descriptor config_descriptor
    mkdir -p "$root"/{data,etc/ssl/certs,usr/local/bin,usr/share/doc/quorate}
    unpack_libc "$1" "$root" >&2
    cp "$2/quorate" "$root/usr/local/bin"
    cp "$2"/*LICENSE* "$root/usr/share/doc/quorate"
    cp "$ca_file" "$root/etc/ssl/certs/ca-certificates.crt"
    pack --create --file="$layer" --owner=0 --group=0 --mode=u=rwX,go=rX --directory="$root" \
        etc lib lib64 usr var
    mkdir "$root/etc/quorate"
    pack --append --file="$layer" --owner=10001 --group=10001 --mode=0700 --directory="$root" \
        data etc/quorate
    diff_id=$(digest "$layer")
    gzip --no-name --best "$layer"
    layer_descriptor=$(blob "$layer.gz" layer.v1.tar+gzip)

    cat >"$work/config" <<JSON
{
  "created": "$created",
  "architecture": "$1",
  "os": "linux",
  "config": {
    "User": "10001:10001",
    "Env": ["PATH=/usr/local/bin"],
    "Entrypoint": ["/usr/local/bin/quorate"],
    "ExposedPorts": { "2379/tcp": {}, "2380/tcp": {} },
    "Volumes": { "/data": {} },
    "WorkingDir": "/data",
    "Labels": {
      "org.opencontainers.image.title": "Quorate",
      "org.opencontainers.image.source": "https://example.invalid/quorate",
      "org.opencontainers.image.version": "$version",
      "org.opencontainers.image.licenses": "Apache-2.0"
    }
  },
  "rootfs": { "type": "layers", "diff_ids": ["sha256:$diff_id"] },
  "history": [{ "created": "$created", "created_by": "deploy/image.sh" }]
}
JSON
    config_descriptor=$(blob "$work/config" config.v1+json)
    printf '{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json","config":%s},"layers":[%s}]}' \
        "$config_descriptor" "$layer_descriptor" >"$work/manifest"
    blob "$work/manifest" manifest.v1+json
    printf ',"platform":{"architecture":"%s","os":"linux"}}' "$1"
}

index() { # DESCRIPTORS
    printf '{"schemaVersion":2,"mediaType":"application/vnd.oci.image.index.v1+json","manifests":[%s]}' "$1"
}

images=
for one in "$@"; do
    images+=${images:+,}$(image "${one%%=*}" "${one#*=}")
done
index "$images" >"$work/index"
# The layout holds a single image with a variant for each architecture. Container engines use the
# annotations to name the image when they load it.
all=$(blob "$work/index" index.v1+json)
index "$all,\"annotations\":{\"org.opencontainers.image.ref.name\":\"$version\",\"io.containerd.image.name\":\"localhost/quorate:$version\"}}" \
    >"$work/layout/index.json"
printf '{"imageLayoutVersion":"1.0.0"}' >"$work/layout/oci-layout"
pack --create --file="$file" --owner=0 --group=0 --mode=u=rwX,go=rX --directory="$work/layout" blobs index.json oci-layout
