# The lives of a project. Each begins after the first deploy, and ends with a power cut of all hosts.
# SIDE is compose, or the place from which `skep up` runs: server, laptop or pipeline. REGISTRY has the images life:1 and life:2.

set -o pipefail

life_unchanged() { up; }
life_crash() { crash db web worker; }
life_crash-loop() { for _ in 1 2 3 4 5; do crash worker; done; }
life_slow-start() { echo DELAY=40 >> .env && up; }
life_moved-tag() { publish 2 && up && look && echo WEB=2 >> .env && up; }
life_pulled-tag() { publish 2 && up --pull always; }
life_edited-service() { echo DB=2 >> .env && up; }
life_edited-configuration() {
    echo edited > conf/file
    # Skep replaces the tasks. Under Compose, a program that reads its files only at its start needs this command for that.
    if [ "$SIDE" = compose ]; then up --force-recreate --no-deps web; else up; fi
}
life_edited-uploads() { inside web sh -c 'echo upload > /uploads/new' && echo edited > uploads/file && up; }
life_down-and-up() { inside web sh -c 'echo upload > /uploads/new' && down && up; }
life_down-and-moved-tag() { down && publish 2 && up; }

create() {
    mkdir conf uploads && echo first | tee conf/file > uploads/file
    cat > compose.yaml <<END
x-all: &all {image: '$REGISTRY/$project', command: /program serve, restart: always, stop_signal: KILL}
services:
  db:
    <<: *all
    environment: {MODE: '\${DB:-1}', DELAY: '\${DELAY:-0}'}
    volumes: ['data:/data']
    healthcheck: {test: test -p /dev/shm/ready, interval: 5s, retries: 30}
  web:
    <<: *all
    environment: {MODE: '\${WEB:-1}'}
    volumes: ['./conf:/conf:ro', './uploads:/uploads']
    depends_on: {db: {condition: service_healthy}}
  worker:
    <<: *all
    environment: {DELAY: '\${DELAY:-0}'}
volumes: {data: {}}
END
    publish 1 && up
}

# Moves the tag of this project. It has its own repository, because the registry fails if two clients write one manifest.
publish() {
    local url=http://$REGISTRY/v2 kind blob
    local kinds='application/vnd.oci.image.manifest.v1+json, application/vnd.docker.distribution.manifest.v2+json'
    kind=$(curl -fsS -H "Accept: $kinds" -o "../$project.manifest" -w '%{content_type}' "$url/life/manifests/$1")
    for blob in $(grep -o 'sha256:[0-9a-f]*' "../$project.manifest"); do
        curl -fsS -X POST "$url/$project/blobs/uploads/?mount=$blob&from=life"
    done
    curl -fsS -X PUT -H "Content-Type: $kind" --data-binary "@../$project.manifest" "$url/$project/manifests/latest"
}

# Runs skep in the project. A pipeline has a new checkout and a new home directory each time.
from_side() {
    [ "$SIDE" = pipeline ] || { skep "$@"; return; }
    local job
    job=$(mktemp -d -p /var/lib) && cp -r . "$job/$project" && (cd "$job/$project" && HOME=$job skep "$@")
}

# Deploys, and agrees to a question after noting it.
up() {
    [ "$SIDE" != compose ] || { docker compose up --detach "$@"; return; }
    from_side up "$@" 2>&1 | tee "../$project.output" && return
    grep -q 'Nothing was changed' "../$project.output" && echo question >> "../$project.seen" && from_side up --yes "$@"
}

down() { if [ "$SIDE" = compose ]; then docker compose down; else from_side down; fi; }

inside() {
    if [ "$SIDE" = compose ]; then skep exec "$project-$1-1" "${@:2}"; else skep service exec "${project}_$1" "${@:2}"; fi
}

# Prints what a service has, as soon as its program is ready.
state() {
    local end=$((SECONDS + 180))
    until inside "$1" /program look; do [ $SECONDS -lt $end ] && sleep 3 || return 1; done
}

look() {
    local service seen
    for service in db web worker; do seen=$(state $service) && echo "$service: $seen" >> "../$project.seen" || return 1; done
}

crash() {
    local service
    for service; do
        # The container may end before the command has answered.
        inside "$service" /program crash
        state "$service" || return 1
    done
}

begin() { create && look && "life_$life" && look; }

# Runs a function in all lives of a side at once: each SIDE FUNCTION.
each() {
    local SIDE=$1 started=() result=0 life project
    for life in $(compgen -A function life_ | cut -d _ -f 2); do
        project=$SIDE-$life
        mkdir -p "/var/lib/lives/$project"
        (cd "/var/lib/lives/$project" && "$2" >> "../$project.log" 2>&1 || ! { echo "== $project"; uniq "../$project.log" | tail -n 40; }) &
        started+=($!)
    done
    for process in "${started[@]}"; do wait "$process" || result=1; done
    return $result
}
