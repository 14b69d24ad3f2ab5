#!/bin/bash
# Connects the nodes through the Admin API and gives them their first layout. It is safe to repeat,
# and never changes a layout that exists.
set -euo pipefail
read -ra pods <<<"$PODS"

# call POD OPERATION [BODY] prints the response, without white space.
call() {
    local response
    response=$(curl --silent --show-error --fail-with-body --max-time 60 --noproxy '*' \
        --header @- ${3:+--json "$3"} "http://$1.$DOMAIN:9001/v2/$2" \
        <<<"Authorization: Bearer $GARAGE_ADMIN_TOKEN") || {
        echo "$2 failed on $1. $response" >&2
        return 1
    }
    tr -d ' \n' <<<"$response"
}

peers=() roles=() with_layout=()
for pod in "${pods[@]}"; do
    until info=$(call "$pod" 'GetNodeInfo?node=self'); do sleep 2; done
    [[ $info =~ \"nodeId\":\"([0-9a-f]{64})\" ]]
    id=${BASH_REMATCH[1]}
    peers+=("\"$id@$pod.$DOMAIN:3901\"")
    roles+=("{\"id\":\"$id\",\"zone\":\"$pod\",\"capacity\":$CAPACITY,\"tags\":[]}")
    layout=$(call "$pod" GetClusterLayout)
    [[ $layout =~ \"version\":0[,}] ]] || with_layout+=("$pod")
done

if ((${#with_layout[@]} == 1)); then
    echo "Only ${with_layout[0]} has a layout, so its volume is from another installation," \
        "or the other two are lost. Nothing was changed. See the manual's page on clusters." >&2
    exit 1
fi

for index in "${!pods[@]}"; do
    others=("${peers[@]:0:index}" "${peers[@]:index+1}")
    results=$(call "${pods[index]}" ConnectClusterNodes "[${others[0]},${others[1]}]")
    if [[ $results == *'"success":false'* ]]; then
        echo "${pods[index]} can't connect to the other nodes: $results" >&2
        exit 1
    fi
done

if ((${#with_layout[@]})); then
    echo "The nodes are connected, and keep the layout that they have."
    exit
fi
call "${pods[0]}" UpdateClusterLayout "{\"roles\":[${roles[0]},${roles[1]},${roles[2]}]}" >/dev/null
call "${pods[0]}" ApplyClusterLayout '{"version":1}' >/dev/null
echo "The nodes are connected and have their first layout."
