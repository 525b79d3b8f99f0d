#!/usr/bin/env bash
# Draws the charts for FOLDER/results.json into FOLDER/charts: draw.sh FOLDER
set -euo pipefail
folder=$(realpath "${1:?usage: draw.sh FOLDER}")
cd "$(dirname "$0")/../.."
. tests/clients/tools.sh

tests/clients/install.sh charts >&2
exec "$tools/python-charts/bin/python" bench/charts/draw.py "$folder"
