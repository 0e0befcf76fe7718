#!/usr/bin/env bash
# Unpack the HAProxy of a Debian suite with its libraries, and create DIRECTORY/bin/haproxy. This installs nothing.
# usage: unpack_haproxy.sh SUITE DIRECTORY
set -euo pipefail
suite=$1
keys=/usr/share/keyrings/debian-archive-keyring.gpg

# Other systems than Debian have no Debian mirror in their sources, but debootstrap knows one.
mirror=${DEBIAN_MIRROR:-$(apt-get indextargets --no-release-info '--format=$(REPO_URI)' | awk '/\/debian\/$/ && !n++')}
[ -n "$mirror" ] || mirror=$(sed -n 's/^DEF_MIRROR="\(.*\)"$/\1/p' /usr/sbin/debootstrap 2>/dev/null || true)
if [ -z "$mirror" ] || [ ! -e $keys ]; then
  echo "Cannot download HAProxy from Debian $suite. Install the packages debootstrap and debian-archive-keyring." >&2
  exit 1
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/lists/partial" "$work/tree/bin" "$2"
directory=$(cd "$2" && pwd)
cd "$work"
suites=("$suite")
[ "$suite" != experimental ] || suites+=(sid)  # experimental has no libraries, and at times no HAProxy.
for each in "${suites[@]}"; do echo "deb [signed-by=$keys] $mirror $each main"; done >sources.list
apt=(
  apt-get -qq -oAcquire::Languages=none -oAcquire::Retries=3 "-oAPT::Sandbox::User=$(id -un)"
  "-oDir::Etc::SourceList=$work/sources.list" -oDir::Etc::SourceParts=/dev/null "-oDir::Cache=$work"
  -oDir::Cache::pkgcache=pkgcache.bin "-oDir::State::Lists=$work/lists" -oDir::State::Status=/dev/null
  "-oAPT::Default-Release=$suite"
)
"${apt[@]}" update --error-on=any
packages=$("${apt[@]}" install --simulate --no-install-recommends haproxy | awk '/^Inst (haproxy|z?lib)/ { print $2 }')
# shellcheck disable=SC2086
"${apt[@]}" download $packages
for package in *.deb; do dpkg-deb -x "$package" tree/files; done

loader=$(cd tree && find files -path '*-linux-gnu*/ld-linux*' -print -quit)
system=$(basename "${loader%/*}")
cat >tree/bin/haproxy <<WRAPPER
#!/bin/sh
root=\${0%/*}/..
libraries=\$root/files/lib/$system:\$root/files/usr/lib/$system
exec "\$root/$loader" --library-path "\$libraries" "\$root/files/usr/sbin/haproxy" "\$@"
WRAPPER
chmod +x tree/bin/haproxy
tree/bin/haproxy -v | sed -n 1p
rm -rf "${directory:?}/bin" "$directory/files"
mv tree/files tree/bin "$directory"
