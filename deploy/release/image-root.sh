#!/usr/bin/env bash
# image-root.sh ROOT: completes the file system of the image, which has the archive's content in ROOT/app already.
# It adds a shell and a few tools for hooks, health checks and `docker exec`, and the libraries that they and Node.js load.
set -euo pipefail
root=$1
tools=(/usr/bin/{base64,cat,cp,date,df,du,env,head,id,install,ls,mkdir,mv,readlink,rm,sh,sleep,tar,wget})

mkdir -p "$root"/{etc,usr/bin,usr/local/bin,var/lib/dpkg/status.d}
ln -s usr/bin "$root/bin"
ln -s /app/bin/anneal /app/lib/node "$root/usr/local/bin"
install -d -m 1777 "$root/tmp"
cp -L /etc/os-release /etc/debian_version "$root/etc"
echo 'hosts: files dns' >"$root/etc/nsswitch.conf"
printf 'root:x:0:0::/:/bin/sh\nanneal:x:1000:1000::/var/lib/anneal:/bin/sh\n' >"$root/etc/passwd"
printf 'root:x:0:\nanneal:x:1000:\n' >"$root/etc/group"

mapfile -t libraries < <(ldd "${tools[@]}" "$root/app/lib/node" | grep -oP '\s\K/\S+' | sort -u)
for file in "${tools[@]}" "${libraries[@]}"; do
  cp -L --parents "$file" "$root"
  # Scanners find the Debian packages of an image without dpkg in status.d.
  real=$(readlink -f "$file")
  owner=$(dpkg -S "$real" 2>/dev/null || dpkg -S "${real#/usr}")
  package=${owner%%:*}
  dpkg -s "$package" >"$root/var/lib/dpkg/status.d/$package"
  cp -L --parents "/usr/share/doc/$package/copyright" "$root"
done
