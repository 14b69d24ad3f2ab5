"""Sample server messages with their translations."""

from garage_lite.core.text.message import joined, said
from garage_lite.core.text.plurals import format_count
from garage_lite.web.admin.protocol.errors import bad_request

_SILENT = said(t"{'nas'} does not respond.")
_TAKEN = joined(["versioning", said(t"{'permissions of keys':message} ({2})")], ", ")
_MARKUP = "<b>$& {} \\1\n"

EXAMPLES = {
    "The node is not running yet.": "La box n’a pas encore démarré.",
    said(t"{'nas:9000'} can't be reached: {'the connection was refused':message}."): (
        "nas:9000 est injoignable : la connexion a été refusée."
    ),
    said(t"Reading from this cluster failed: {'an unknown cause':message}"): (
        "La lecture dans ce cluster a échoué : an unknown cause"
    ),
    said(t"An unknown cause. {_SILENT}"): "An unknown cause. nas ne répond pas.",
    bad_request("The node is shutting down.").line: (
        "InvalidRequest (400): La box est en train de s’arrêter."
    ),
    said(t"Taken over: {_TAKEN}."): "Repris : versionnage, droits des clés (2).",
    joined(["The bucket is public.", said(t"Anyone may list {'all objects':message}.")]): (
        "L’espace est public. Tout le monde peut lister tous les objets."
    ),
    joined(
        [said(t"Bucket {'photos'}: {_SILENT}"), said(t"{format_count(2, 'more bucket')} failed.")]
    ): "Bucket photos : nas ne répond pas. Échec pour 2 autres buckets.",
    said(t"Bucket not found: {'website'}"): "Espace introuvable : website",
    said(t"Bucket not found: {_MARKUP}"): f"Espace introuvable : {_MARKUP}",
    said(t"{'x'} is not a supported DNS provider. `garage-lite domain providers` lists them."): (
        "x n’est pas un fournisseur DNS pris en charge."
        " « garage-lite domain providers » en donne la liste."
    ),
    said(t"the body is longer than {70000} bytes"): "La requête dépasse 70\u202f000 octets",
    # Finished text is not taken apart, and text that looks like a template is only text.
    "the disk of /a can't be read: it is full": "the disk of /a can't be read: it is full",
    "Bucket not found: {}": "Bucket not found: {}",
    "": "",
}
"""Messages and their French text, with plain spaces. A browser test checks the same examples."""
