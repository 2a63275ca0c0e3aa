import service
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, JsonResponse
from django.urls import path


def view(_: HttpRequest, route: str) -> JsonResponse:
    return JsonResponse(service.serve(route), safe=False)


settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["127.0.0.1"], DEBUG_PROPAGATE_EXCEPTIONS=True)
urlpatterns = [path("<path:route>", view)]
application = get_wsgi_application()
